package server

import (
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"weave.example/weave/internal/util/resolvconf"
	"weave.example/weave/internal/util/textfile"
)

const (
	recheck         = time.Second // minimum interval between checks of the file and the host's addresses
	maxServers      = 8
	defaultFallback = 5 * time.Second
)

// Upstreams is the list of upstream name servers. The exported fields must not change after first use.
type Upstreams struct {
	File  string           // such as /etc/resolv.conf; reloaded when it changes
	Fixed []netip.AddrPort // overrides File
	// Own lists this server's addresses, which are never used as upstreams. 0.0.0.0 stands for all current IPv4 addresses of the host, and
	// [::] for all its addresses.
	Own []netip.AddrPort
	// OwnRange is a prefix in which this server may listen on any address later.
	OwnRange netip.Prefix
	Fallback time.Duration // timeout per server; 0 = 5 s

	hosts func() ([]netip.Addr, error) // returns the host's addresses; nil = ask the kernel

	mu       sync.Mutex
	checked  time.Time
	loaded   os.FileInfo      // the version of File that fromFile comes from
	fromFile []netip.AddrPort // the servers in File
	local    []netip.Addr     // the host's addresses, if Own has a wildcard
	list     []netip.AddrPort // replaced, never modified
}

// Servers returns the servers in query order. It is safe for concurrent use and accepts a nil receiver. The caller must not modify the
// result.
func (u *Upstreams) Servers() []netip.AddrPort {
	if u == nil {
		return nil
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if now := time.Now(); u.checked.IsZero() || now.Sub(u.checked) >= recheck {
		u.checked = now
		u.refresh()
	}
	return u.list
}

// refresh rebuilds the list.
func (u *Upstreams) refresh() {
	all := u.Fixed
	if len(all) == 0 {
		u.reread()
		all = u.fromFile
	}
	if slices.ContainsFunc(u.Own, func(o netip.AddrPort) bool { return o.Addr().IsUnspecified() }) {
		hosts := u.hosts
		if hosts == nil {
			hosts = HostAddrs
		}
		if now, err := hosts(); err == nil { // on error, keep the last known addresses
			u.local = now
		}
	}
	list := make([]netip.AddrPort, 0, len(all))
	for _, at := range all {
		if !u.isSelf(at) && len(list) < maxServers {
			list = append(list, at)
		}
	}
	u.list = list
}

// reread reloads the file if it has changed. It keeps the previous servers while the file is unreadable.
func (u *Upstreams) reread() {
	if u.fromFile == nil {
		u.fromFile = serversIn(nil) // a missing file counts as empty
	}
	info, err := os.Stat(u.File)
	if err != nil {
		return
	}
	if old := u.loaded; old != nil && info.ModTime().Equal(old.ModTime()) && info.Size() == old.Size() && os.SameFile(info, old) {
		return
	}
	text, err := textfile.Read(u.File, resolvconf.MaxSize)
	if err != nil {
		return
	}
	u.loaded, u.fromFile = info, serversIn(text)
}

// isSelf reports whether a query sent to at would reach this server.
func (u *Upstreams) isSelf(at netip.AddrPort) bool {
	a := plain(at.Addr())
	if u.OwnRange.Contains(a) {
		return true
	}
	for _, own := range u.Own {
		o := plain(own.Addr())
		switch {
		case own.Port() != at.Port():
		case o == a, a.IsUnspecified(): // the unspecified address reaches the host itself
			return true
		case o.IsUnspecified() && (o.Is6() || a.Is4()) && (a.IsLoopback() || slices.Contains(u.local, a)):
			return true
		}
	}
	return false
}

// plain strips the zone and unmaps an IPv4-mapped address.
func plain(a netip.Addr) netip.Addr { return a.Unmap().WithZone("") }

// HostAddrs returns the addresses of the host's interfaces.
func HostAddrs() ([]netip.Addr, error) {
	found, err := net.InterfaceAddrs()
	if err != nil {
		return nil, err
	}
	var out []netip.Addr
	for _, f := range found {
		if n, ok := f.(*net.IPNet); ok {
			if a, ok := netip.AddrFromSlice(n.IP); ok {
				out = append(out, plain(a))
			}
		}
	}
	return out, nil
}

// serversIn returns the distinct servers that a resolver with this resolv.conf(5) queries.
func serversIn(raw []byte) (out []netip.AddrPort) {
	for _, a := range resolvconf.Parse(textfile.Lenient(raw)).ServersOrDefault() {
		if at := netip.AddrPortFrom(a, 53); !slices.Contains(out, at) {
			out = append(out, at)
		}
	}
	return out
}
