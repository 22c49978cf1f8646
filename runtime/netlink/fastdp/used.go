package fastdp

import (
	"bytes"
	"errors"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"
)

// clockTick is the unit of the ages of forwarding entries (USER_HZ).
const clockTick = 10 * time.Millisecond

// Used returns when containers last exchanged a frame with each address, in any segment. It reads the ages of the forwarding entries, which
// cost nothing for each frame and outlive the daemon. The kernel renews an entry for each frame to or from its MAC address; which of the two
// ages it renews depends on the version (drivers/net/vxlan/vxlan_core.c). Heartbeats do not count.
func (p *Path) Used() (map[netip.Addr]time.Time, error) {
	p.d.mu.Lock()
	defer p.d.mu.Unlock()
	used := map[netip.Addr]time.Time{}
	return used, errors.Join(p.used(used), p.each(func(s *Path) error { return s.used(used) }))
}

func (p *Path) used(used map[netip.Addr]time.Time) error {
	for i, t := range p.tunnels {
		if !p.needed(Tunnel(i)) {
			continue
		}
		list, err := p.d.entries(t)
		if err != nil {
			return err
		}
		now := time.Now()
		for _, e := range list {
			a, ok := netip.AddrFromSlice(e.IP)
			if !ok || e.State&unix.NUD_PERMANENT != 0 || bytes.HasPrefix(e.HardwareAddr, []byte(tunnelPrefix)) {
				continue
			}
			if at := now.Add(-time.Duration(min(e.Used, e.Updated)) * clockTick); at.After(used[a.Unmap()]) {
				used[a.Unmap()] = at
			}
		}
	}
	return nil
}
