// Package part defines what the daemon's folders have in common.
//
// A folder's Open function opens some parts with Daemon.Open. Each Part brings its loops, its operations, its share of the host's
// description, and its clean-up. The daemon then takes all parts through the stages of its start.
//
// Parts are opened one at a time, before any loop runs. Only their open functions may change the Daemon's plain fields.
package part
