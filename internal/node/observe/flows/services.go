package flows

import (
	"net/netip"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/tally"
)

// clusterIPs holds a cluster's Services by their addresses.
type clusterIPs map[netip.Addr]*api.ClusterService

// clusterIPs returns the Services that are known. The Collector says why there are none.
func (r *Recorder) clusterIPs() clusterIPs {
	all := clusterIPs{}
	if r.Services != nil {
		list, _ := r.Services()
		for i, s := range list {
			for _, a := range s.Addresses {
				all[a] = &list[i]
			}
		}
	}
	return all
}

// translate replaces the counts of traffic with ClusterIPs, unless these lead nowhere. Packets of a pod behind a Service are counted with
// its own address too. Those of any other backend, such as the API server, enter the bridge only with the ClusterIP.
func (all clusterIPs) translate(counts []tally.Count) (list []tally.Count) {
	for _, c := range counts {
		if s := all[c.To]; s != nil && c.Kind == tally.Seen {
			port := api.SeenFlow{Proto: filter.ProtoName(c.Proto), Port: c.Port}.Service()
			ready := slices.DeleteFunc(s.Behind(c.To, port), func(b api.Backend) bool { return !b.Ready })
			if slices.ContainsFunc(ready, func(b api.Backend) bool { return b.Pod != "" }) {
				continue
			}
			for _, b := range ready { // preferably one that has got requests
				c.To, c.Port = b.Address, b.Ports[port]
				if slices.ContainsFunc(counts, func(other tally.Count) bool { return other.Key == c.Key }) {
					break
				}
			}
		}
		list = append(list, c)
	}
	return list
}
