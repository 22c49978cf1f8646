package names

import (
	"net/netip"
	"slices"
	"sync"
	"time"

	"weave.example/weave/dns/server"
	"weave.example/weave/runtime/netlink"
)

// lookLocals is the minimum interval between two listings of the host's interfaces, whatever the query rate.
const lookLocals = time.Second

// localClients recognizes the programs and containers of this host.
type localClients struct {
	look func() ([]netip.Prefix, error)

	mu     sync.Mutex
	looked time.Time
	list   []netip.Prefix
}

// newLocalClients takes the local addresses from the bridge's host or, without a bridge, from the daemon's own interfaces.
func newLocalClients(bridge *netlink.Host) *localClients {
	if bridge != nil {
		return &localClients{look: bridge.Locals}
	}
	return &localClients{look: ownAddresses}
}

// has reports whether a belongs to this host or to a container on it.
func (l *localClients) has(a netip.Addr) bool {
	a = a.Unmap().WithZone("")
	if a.IsLoopback() {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	within := func(p netip.Prefix) bool { return p.Contains(a) }
	if now := time.Now(); now.Sub(l.looked) >= lookLocals {
		l.looked = now
		if list, err := l.look(); err == nil { // on error, keep the last known addresses
			l.list = list
		}
	}
	return slices.ContainsFunc(l.list, within)
}

func ownAddresses() (out []netip.Prefix, err error) {
	addrs, err := server.HostAddrs()
	for _, a := range addrs {
		out = append(out, netip.PrefixFrom(a, a.BitLen()))
	}
	return out, err
}
