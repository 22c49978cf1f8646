package names

import (
	"net/netip"
	"slices"
	"sync"

	"weave.example/weave/dns/server"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/util/resolvconf"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/process"
)

// hostServers are the name servers that engines copy from the host into containers. It is safe for concurrent use.
type hostServers struct {
	own      server.Upstreams // in the host's resolv.conf
	resolved server.Upstreams // behind systemd-resolved
}

func newHostServers(resolvConf string) *hostServers {
	return &hostServers{own: server.Upstreams{File: resolvConf}, resolved: server.Upstreams{File: "/run/systemd/resolve/resolv.conf"}}
}

// has reports whether a is one of the host's servers that a container can reach.
func (h *hostServers) has(a netip.Addr) bool { return !a.IsLoopback() && lists(&h.own, a) }

// substitute reports whether engines give their containers a in place of the host's loopback servers: slirp4netns's forwarder, the servers
// behind systemd-resolved, or else public ones.
func (h *hostServers) substitute(a netip.Addr) bool {
	switch {
	case a == netip.AddrFrom4([4]byte{10, 0, 2, 3}):
		return true
	case a.IsLoopback() || slices.ContainsFunc(h.own.Servers(), func(at netip.AddrPort) bool { return !at.Addr().IsLoopback() }):
		return false
	case lists(&h.own, netip.AddrFrom4([4]byte{127, 0, 0, 53})):
		return lists(&h.resolved, a)
	}
	return a == netip.AddrFrom4([4]byte{8, 8, 8, 8}) || a == netip.AddrFrom4([4]byte{8, 8, 4, 4})
}

func lists(u *server.Upstreams, a netip.Addr) bool {
	return slices.Contains(u.Servers(), netip.AddrPortFrom(a, config.PortDNS))
}

// maxOwnServers bounds the servers that are remembered of a container.
const maxOwnServers = 16

// ownServers are the name servers in a container's resolv.conf. Earlier ones count too, because its programs may have read the file
// only once. It is safe for concurrent use.
type ownServers struct {
	mu   sync.Mutex
	main process.Process
	seen []netip.Addr
}

// has reports whether a is a server of the container in a namespace. That holds for all servers if the file cannot be read, or names none.
func (o *ownServers) has(t runtime.Target, a netip.Addr) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if slices.Contains(o.seen, a) {
		return true
	}
	if !o.main.In(t) {
		o.main = process.Main(t)
	}
	var text string
	if o.main != "" {
		text, _, _ = process.ReadInRoot(o.main.Root(), "/etc/resolv.conf", resolvconf.MaxSize)
	}
	listed := resolvconf.Parse(text).Servers
	own := len(listed) == 0 || slices.ContainsFunc(listed, func(b netip.Addr) bool { return b.Unmap().WithZone("") == a })
	if own && len(o.seen) < maxOwnServers {
		o.seen = append(o.seen, a)
	}
	return own
}
