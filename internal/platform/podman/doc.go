// Package podman connects weave to the Podman of the current user. It writes Podman's configuration, and is the program that this
// configuration makes Podman run.
//
// # Terms
//
//	set-up           the files in Podman's configuration: the hook, the drivers, and the settings that name their directories
//	hook             an OCI hook that attaches containers with a label or an annotation (RunHook; sub-package hook)
//	driver           a script that runs the netavark plugin for networks of weave (RunPlugin; sub-package plugin)
//	adapter          a script that stands in for a netavark without plugins, and runs the drivers itself (adapter.go)
//	default network  the network weave, which a launch creates and the daemon restores
//
// Each run of the hook or the plugin is a process of its own, and Podman waits for it. Setup.KeepNetwork runs in a goroutine of the
// daemon. A Setup has no state of its own, and replaces files atomically.
//
// The daemon's side is in internal/node, and the client of Podman's API in runtime/podman.
package podman
