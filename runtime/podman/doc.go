// Package podman is a client of a Podman service, root's or a user's, in versions 4 to 6. It uses Podman's own API, libpod.
//
// Podman's bindings provide the connection. Responses are decoded into small structs of this package, because the types of
// Podman's structs differ between its versions.
//
// An Engine stands for one endpoint. The service behind it may be down, may come and go (systemd starts it on demand, and it exits when
// idle), and may return as another version.
//
// A service that is started on demand must be able to exit. One that stayed would keep an outdated configuration, and after `podman system
// migrate` an outdated user namespace, in which it cannot run containers. The Engine therefore holds no connection to it, and reads its
// events from a child process, `podman events`. Only calls start the service. If the command does not work, the Engine asks the service.
//
// An ssh:// endpoint reaches a socket on this host that weave cannot open itself. As with podman --remote, the key comes from the file
// in CONTAINER_SSHKEY or from ssh-agent. A service on another host is rejected, because its containers cannot be attached.
//
// All methods are safe for concurrent use.
//
// The package does not interpret a container's settings (see runtime.RequestOf), decide when to watch again, or implement Podman's hook.
package podman
