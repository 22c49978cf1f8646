// Package config defines the configuration of one daemon. It is plain data: launch fills it from its options (cmd/weave/cli/options.go) and
// passes it to the daemon's process as JSON.
//
// The package opens nothing. It only looks at the host's routes and sockets where a default depends on them.
package config
