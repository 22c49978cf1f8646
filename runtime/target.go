package runtime

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// Kind is how a Target was named.
type Kind uint8

const (
	// ByPath is a path to a namespace file, such as /proc/42/ns/net.
	ByPath Kind = iota + 1
	// ByName is a name as `ip netns` creates them.
	ByName
	// ByPID is the ID of a process in the namespace.
	ByPID
)

// Identity is the device and inode of a namespace file (namespaces(7)). It is unique only among namespaces that exist at the same time,
// because the kernel reuses inodes; see Target.Cookie. The zero value names no namespace.
type Identity struct {
	Dev, Inode uint64
}

// IsZero reports whether id names no namespace.
func (id Identity) IsZero() bool { return id == Identity{} }

// String formats the identity as the kernel does.
func (id Identity) String() string { return fmt.Sprintf("net:[%d]", id.Inode) }

// Target is a network namespace.
type Target struct {
	Kind Kind
	Text string   // as the operator wrote it
	Path string   // a file that can be opened to enter it
	ID   Identity // zero until resolved
	// Cookie is a number for the namespace that the kernel never reuses until reboot (SO_NETNS_COOKIE, Linux 5.14). It is 0 if unknown.
	Cookie uint64 `json:",omitempty"`
	// Link and Port are the names of weave's interface in the namespace and of its peer on the bridge. They are set only if they differ
	// from Inner and HostVeth, because an engine has moved and named the interface.
	Link string `json:",omitempty"`
	Port string `json:",omitempty"`
}

// Interface returns the name of weave's interface in the namespace.
func (t Target) Interface() string { return cmp.Or(t.Link, Inner) }

// HostPort returns the name of the interface's peer on the bridge.
func (t Target) HostPort() string { return cmp.Or(t.Port, HostVeth(t.ID)) }

// String returns the target as the operator wrote it.
func (t Target) String() string { return t.Text }

// OwnerID returns an owner ID for the namespace. It is unique until reboot if the kernel has cookies.
func (t Target) OwnerID() string {
	if t.Cookie == 0 {
		return t.ID.String()
	}
	return fmt.Sprintf("%s#%d", t.ID, t.Cookie)
}

// Reused reports whether now, which has the same Identity, is a new namespace that reuses the inode. known is false if a cookie is missing.
func (t Target) Reused(now Target) (reused, known bool) {
	return t.Cookie != now.Cookie, t.Cookie != 0 && now.Cookie != 0
}

// ErrTarget reports a target that cannot name a namespace.
var ErrTarget = errors.New("bad target")

// ParseTarget determines the kind of a target and the path of its file. It does not check that the file exists.
func ParseTarget(text string) (Target, error) {
	switch {
	case text == "":
		return Target{}, fmt.Errorf("%w: empty; give a path to a network namespace, a name under /run/netns, or a pid", ErrTarget)
	case strings.ContainsRune(text, 0):
		return Target{}, fmt.Errorf("%w: %q holds a zero byte", ErrTarget, text)
	case strings.Contains(text, "/"):
		return Target{Kind: ByPath, Text: text, Path: text}, nil
	case text == "." || text == "..":
		return Target{}, fmt.Errorf("%w: %q is a directory", ErrTarget, text)
	}
	if strings.Trim(text, "0123456789") == "" {
		pid, err := strconv.ParseInt(text, 10, 32)
		if err != nil || pid == 0 {
			return Target{}, fmt.Errorf("%w: %s is no process id", ErrTarget, text)
		}
		return Target{Kind: ByPID, Text: text, Path: fmt.Sprintf("/proc/%d/ns/net", pid)}, nil
	}
	return Target{Kind: ByName, Text: text, Path: "/run/netns/" + text}, nil
}

const (
	// Inner is the name of a container's interface on the default network.
	Inner = "ethwe"
	// HostPrefix starts the names of all of weave's host-side veths.
	HostPrefix = "vethwe"
	// PortPrefix starts the names of the bridge ports of attached namespaces.
	PortPrefix = HostPrefix + "pl"
)

// InnerOf returns the default name of a container's interface in a segment.
func InnerOf(segment uint16) string {
	if segment == 0 {
		return Inner
	}
	return Inner + strconv.Itoa(int(segment))
}

// HostVeth returns the name of the host's end of a namespace's veth: "vethwepl" and the inode as seven digits in base 36. The kernel's
// inodes have 32 bits, so the name is unique. Its 15 bytes are the limit for an interface name.
func HostVeth(id Identity) string { return PortPrefix + digits(id.Inode, 7) }
