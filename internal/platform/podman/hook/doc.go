// Package hook holds the work that an engine's hook does without the daemon. It decides which containers are to be attached, so that the
// others can start while no daemon runs. It also writes their resolv.conf and hosts files, which are visible only in the engine's mounts.
//
// The hook runs as a separate process for each container that starts (podman.RunHook), and the engine waits for it. Package drivers/podman has the
// daemon's side.
package hook
