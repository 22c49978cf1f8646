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
	// ByPath: a path to a namespace file, such as /proc/42/ns/net.
	ByPath Kind = iota + 1
	// ByName: a bare name, as `ip netns` makes them.
	ByName
	// ByPID: a process in the namespace.
	ByPID
)

// Identity tells network namespaces apart that exist at the same time: the device and inode of the namespace file
// (namespaces(7)). Once a namespace is gone the kernel gives its inode to a new one: see Target.Cookie. The zero value is no namespace.
type Identity struct {
	Dev, Inode uint64
}

// IsZero reports whether id names no namespace.
func (id Identity) IsZero() bool { return id == Identity{} }

// String is the identity as the kernel writes it.
func (id Identity) String() string { return fmt.Sprintf("net:[%d]", id.Inode) }

// Target is a network namespace.
type Target struct {
	Kind Kind
	Text string   // as the operator wrote it
	Path string   // a file that can be opened to enter it
	ID   Identity // zero until resolved
	// Cookie is the kernel's other number for the namespace, which it never gives to a second one in the same boot
	// (SO_NETNS_COOKIE, Linux 5.14); 0: not known.
	Cookie uint64 `json:",omitempty"`
	// Link and Port are the names of our interface there and of its other end on the host, where they are not Inner and HostVeth: an
	// engine has moved the interface there and named it.
	Link string `json:",omitempty"`
	Port string `json:",omitempty"`
}

// Interface is the name of our interface in the namespace.
func (t Target) Interface() string { return cmp.Or(t.Link, Inner) }

// HostPort is the name of the interface's other end on the host.
func (t Target) HostPort() string { return cmp.Or(t.Port, HostVeth(t.ID)) }

// String is the target as the operator wrote it.
func (t Target) String() string { return t.Text }

// Ident names the namespace among all that there ever are in this boot, as far as the kernel tells them apart.
func (t Target) Ident() string {
	if t.Cookie == 0 {
		return t.ID.String()
	}
	return fmt.Sprintf("%s#%d", t.ID, t.Cookie)
}

// Reused reports that now, which has the same identity, is another namespace: the kernel gives the inode of one that has gone
// to a new one. known is false where the kernel's cookies do not tell.
func (t Target) Reused(now Target) (reused, known bool) {
	return t.Cookie != now.Cookie, t.Cookie != 0 && now.Cookie != 0
}

// ErrTarget reports a target that cannot name a namespace.
var ErrTarget = errors.New("bad target")

// ParseTarget tells what kind of target text is and where its file is. It does not look whether it exists.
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
	// Inner is the name of a container's interface on the common Ethernet.
	Inner = "ethwe"
	// HostPrefix starts the names of all host-side interfaces of ours.
	HostPrefix = "vethwe"
	// PortPrefix starts the names of those that lead to attached namespaces.
	PortPrefix = HostPrefix + "pl"
)

// InnerOf is the name of a container's interface in a segment, unless somebody asks for another: it has one in each.
func InnerOf(segment uint16) string {
	if segment == 0 {
		return Inner
	}
	return Inner + strconv.Itoa(int(segment))
}

// HostVeth returns the name of the host's end of a namespace's veth: "vethwepl" and the inode as seven digits in base 36. The kernel's
// inodes have 32 bits, so the name is unique. Its 15 bytes are the limit for an interface name.
func HostVeth(id Identity) string { return PortPrefix + digits(id.Inode, 7) }
