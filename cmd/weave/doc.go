// Weave is the command-line tool and the daemon that it starts.
//
// Every command is one row in verbs.go, with its arguments, its flags and its action, which usually makes one call to the daemon. Every
// option of launch is one row in options.go. Package cli (github.com/urfave/cli/v2) runs the commands. The help, the manual page,
// completion and the checks of a command line all derive from the rows (help.go, complete.go, arguments.go).
//
// `weave launch` starts two more processes from the same binary. The supervisor runs in its own session and restarts the daemon when it
// dies (supervisor.go). The daemon calls node.Run (daemon.go). A launch saves its options for --resume and for the boot (saved.go), at
// which systemd runs the daemon without a supervisor (service.go).
//
// The daemon's decisions do not belong here. This package calls its API (internal/api) or starts it (internal/node).
package main
