package trace

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	"weave.example/weave/internal/node/observe/trace/diagnosis"
)

// clusterDNS is the Service of a cluster's name servers.
const clusterDNS = "kube-system/kube-dns"

// A serviceName is the name of a Service of Kubernetes in its parts.
type serviceName struct {
	host, name, namespace string // host selects one pod of a headless Service
	certain               bool   // nothing but a Service has such a name
}

// readings returns the Services that a word may stand for in a pod of a namespace, in the order of its search list.
func readings(word, namespace string) []serviceName {
	word = strings.ToLower(strings.TrimSuffix(word, "."))
	if space, name, is := strings.Cut(word, "/"); is {
		return []serviceName{{name: name, namespace: space}}
	}
	switch l := strings.Split(word, "."); {
	case len(l) > 3 && l[3] == "svc":
		return []serviceName{{l[0], l[1], l[2], true}}
	case len(l) > 2 && l[2] == "svc":
		return []serviceName{{"", l[0], l[1], true}}
	case len(l) == 3:
		return []serviceName{{l[0], l[1], l[2], false}}
	case len(l) == 2:
		return []serviceName{{l[0], l[1], namespace, false}, {"", l[0], l[1], false}}
	}
	return []serviceName{{name: word, namespace: namespace}}
}

// findService returns the Service that a word stands for in a pod of a namespace, or nil.
func findService(all []api.ClusterService, word, namespace string) *diagnosis.Via {
	a := directory.Literal(word).Addr
	for _, n := range readings(word, namespace) {
		for _, s := range all {
			switch {
			case slices.Contains(s.Addresses, a):
				return &diagnosis.Via{ClusterService: s, Address: a}
			case s.Name != n.name || s.Namespace != n.namespace:
			case n.host != "":
				s.Backends = slices.DeleteFunc(slices.Clone(s.Backends), func(b api.Backend) bool { return b.Hostname != n.host })
				if len(s.Backends) > 0 {
					return &diagnosis.Via{ClusterService: s, Named: true}
				}
			case len(s.Addresses) > 0:
				return &diagnosis.Via{ClusterService: s, Named: true, Address: s.Addresses[0]}
			default:
				return &diagnosis.Via{ClusterService: s, Named: true}
			}
		}
	}
	return nil
}

// behindService reports whether a word stands for a Service, and then returns the ends to which that leads. A word that stands for
// containers too means the Service only if that has the port.
func (t *Tracer) behindService(ctx context.Context, s view, word string, sources []diagnosis.End, f *diagnosis.Facts) (ends []diagnosis.End, is bool, err error) {
	if t.host.Services == nil {
		return nil, false, nil
	}
	from := sources[0]
	namespace := from.OwnName[strings.LastIndexByte(from.OwnName, '.')+1:] // a pod is called NAME.NAMESPACE
	all, err := t.host.Services()
	if f.Cluster = true; err != nil {
		if f.NoServices = err.Error(); readings(word, namespace)[0].certain {
			return nil, true, err
		}
	}
	via := findService(all, word, namespace)
	if via == nil || len(s.containers(word)) > 0 && !slices.Contains(via.Ports, f.Service.String()) {
		return nil, false, nil
	}
	if via.Address.IsValid() {
		if f.Service.Protocol == diagnosis.ICMP {
			return nil, true, api.Invalid(fmt.Sprintf("the Service %s does not forward ping; give one of its ports: %s", via, api.Some(via.Ports)))
		}
		via.Backends = via.Behind(via.Address, f.Service.String())
	}
	if via.Port = f.Service; via.Named {
		via.NoLookup = t.deniesLookups(ctx, all, sources)
	}
	f.Asked, f.Naming, f.Via = word, diagnosis.Served, via
	for _, b := range via.Backends {
		switch e := t.holders(s, b.Address)[0]; {
		case !b.Ready:
			f.LeftOut = append(f.LeftOut, omitted(e.Name, e.Host, "not ready"))
		case via.NodeLocal && via.Address.IsValid() && e.Peer != from.Peer && b.Node != from.Host:
			f.LeftOut = append(f.LeftOut, omitted(e.Name, e.Host, "internalTrafficPolicy is Local"))
		default:
			ends = append(ends, e)
		}
	}
	return ends, true, nil
}

// deniesLookups returns the verdict that keeps a pod from one of the cluster's name servers, or nil.
func (t *Tracer) deniesLookups(ctx context.Context, all []api.ClusterService, sources []diagnosis.End) *api.PodVerdict {
	const port = "udp/53"
	dns := findService(all, clusterDNS, "")
	if dns == nil {
		return nil
	}
	for _, b := range dns.Behind(dns.Address, port) {
		for _, from := range sources { // an address of the other family gets no verdict
			v, _ := t.host.TestPolicy(ctx, api.Flow{From: from.Address.Addr().String(), To: b.Address.String(), Service: fmt.Sprint("udp/", b.Ports[port])})
			if i := slices.IndexFunc(v.Pods, func(p api.PodVerdict) bool { return !p.Allowed }); i >= 0 && b.Ready {
				return &v.Pods[i]
			}
		}
	}
	return nil
}

// probeService sends a probe to a ClusterIP, which shows whether the source's node translates it. It returns nil if none was sent.
func (t *Tracer) probeService(ctx context.Context, from diagnosis.End, via *diagnosis.Via) *diagnosis.Probe {
	source := t.examine(ctx, &from, openRequest{Source: true, Other: via.Address, Service: via.Port})
	if source.Token == 0 {
		return nil
	}
	done, _ := ask(ctx, t, from.Peer, finishEnd, source.Token) // the verdict says that the probe is missing
	return done.Probe
}

// leadsToPods reports whether an address is a ClusterIP whose port leads to pods, and nowhere else.
func (t *Tracer) leadsToPods(a netip.Addr, port diagnosis.Service) bool {
	if t.host.Services == nil {
		return false
	}
	all, _ := t.host.Services() // without them, the address counts as outside
	via := findService(all, a.String(), "")
	if via == nil {
		return false
	}
	behind := via.Behind(a, port.String())
	return len(behind) > 0 && !slices.ContainsFunc(behind, func(b api.Backend) bool { return b.Pod == "" })
}
