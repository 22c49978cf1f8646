// Command demo shows weave on three hosts, which are network namespaces of one machine. It needs /dev/net/tun and, without root, user
// namespaces and nsenter. Its files and processes end with its namespaces.
//
// A scene makes one claim, shows commands with their output, and checks the claim. A shell runs each command as it is shown. Hosts run
// their commands on a pseudo-terminal, so that a pipe gets the same text as a user. The demo's own remarks begin with #.
//
// Under the names serve and fetch, this program is the web server and the client that the scenes run.
//
// One goroutine plays all scenes.
package main
