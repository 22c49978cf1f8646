// Package naming decides which names a container has, and registers them with package names.
//
//   - own.go derives them from its name, host name and aliases, and follows a rename.
//   - added.go serves dns-add and dns-remove, and keeps those names for the container's next start.
//   - unnamed.go makes up for a start under --no-dns, and ipv6.go for addresses that an interface lacks.
//   - members.go gives names to the containers that share another's namespace.
//   - files.go updates the container's /etc/hosts and resolv.conf.
//
// All methods are safe for concurrent use.
package names
