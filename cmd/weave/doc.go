// Weave is the command-line tool, the daemon, and every helper process that they need. This package only chooses which of them runs.
//
//	file name of the shim               runtime/shim, in a container
//	file name weave-net or weave-ipam   a CNI plugin (internal/platform/kubernetes)
//	an internal verb                    a child of the daemon, of `weave lab` or of `weave run`
//	launch, with a role in its env      the supervisor, the daemon or the stand-in (internal/launch)
//	anything else                       the command line (cmd/weave/cli)
//
// Podman's hook and plugin (internal/platform/podman), Docker's managed plugin and the Kubernetes entry point (internal/platform/kubernetes) take options, so
// they are verbs of the command line.
//
// The tests here run the whole program: the transcripts in testdata/script, and the promised interface in testdata/promises.txt.
package main
