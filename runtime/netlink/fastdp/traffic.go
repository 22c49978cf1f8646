package fastdp

import (
	"fmt"
	"maps"
	"slices"

	"weave.example/weave/runtime"
)

// TunnelTraffic returns the counters of the VXLAN devices of the host and of its segments, each under a key of its own. The devices outlive
// the daemon, so the counters do not start at zero. A device that cannot be read is left out.
func (d *Devices) TunnelTraffic() map[string]runtime.Traffic {
	d.mu.Lock()
	defer d.mu.Unlock()
	all := map[string]runtime.Traffic{}
	for _, s := range append(slices.Collect(maps.Values(d.segments)), d) {
		if s.path == nil {
			continue
		}
		links, _ := s.ns.LinkTraffic()
		for _, name := range DeviceNames(s.bridge) {
			if t, ok := links[name]; ok {
				all[fmt.Sprint(s.segment, "/", name)] = t
			}
		}
	}
	return all
}
