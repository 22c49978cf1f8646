// Package cli is the command line: its verbs, their options, the help and completion.
//
// Each subject has one file, in which a verb's definition stands beside its action. An action usually makes one call to the daemon
// (internal/api). cli.go lists the subjects in the order of the help. Every option of launch is one row in options.go. The help, the
// manual page, completion and the checks of a command line all derive from these definitions (help.go, complete.go, arguments.go).
// Every command has a line in examples.go, and one that lists something is declared with listing.go.
//
// The qualifier cli in this package means github.com/urfave/cli/v2, which parses flags and runs actions. No package below this one
// knows it: actions pass plain values to internal/launch, internal/platform/podman and internal/platform/kubernetes.
//
// An invocation is one run of the command line, and belongs to one goroutine.
package cli
