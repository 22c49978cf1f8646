package diagnosis

import (
	"fmt"
	"net/netip"
	"slices"

	"weave.example/weave/internal/api"
)

// Via is the Service of Kubernetes that leads to the destination.
type Via struct {
	api.ClusterService
	Named    bool            // the user gave its name
	Address  netip.Addr      // the ClusterIP; invalid if the name leads straight to pods
	Port     Service         // as the user gave it
	NoLookup *api.PodVerdict // that keeps the source from the cluster's name servers
	Probe    *Probe          // to Address; nil if none was sent
}

// Target returns the port at which the backend with an address gets the connection.
func (v *Via) Target(a netip.Addr) Service {
	for _, b := range v.Backends {
		if b.Address == a && v.Address.IsValid() {
			return Service{v.Port.Protocol, b.Ports[v.Port.String()]}
		}
	}
	return v.Port
}

// service adds the steps that lead from the user's word through a Service to the destination.
func (t *tracing) service() {
	v := t.Via
	if v.NoLookup != nil {
		t.fail("name", api.Computed, finding{
			api.CauseLookupFailed, arrived, fmt.Sprintf("%s cannot ask the cluster's name server for %s: %s", t.From.Name, t.Asked, v.NoLookup),
			"allow udp/53 and tcp/53 to the pods of kube-dns in a NetworkPolicy",
		})
	} else if t.add("name", api.Computed, "%s is the Service %s", t.Asked, v); v.Named {
		t.caveat("the name %s was not looked up", t.Asked)
	}
	fail := func(cause api.Cause, text, remedy string) {
		t.fail("service", api.Computed, finding{cause, onTheWay, fmt.Sprintf("the Service %s %s", v, text), remedy})
	}
	describe := fmt.Sprintf("'kubectl -n %s describe service %s'", v.Namespace, v.Name)
	switch {
	case v.ExternalName != "":
		fail(api.CauseOutside, "is only another name for "+v.ExternalName, "trace that name, if it is in the cluster")
	case v.Address.IsValid() && !slices.Contains(v.Ports, v.Port.String()):
		fail(api.CauseNoServicePort, fmt.Sprintf("has no port %s", v.Port), "use one of its ports: "+api.Some(v.Ports))
	case len(v.Backends) == 0:
		fail(api.CauseNoEndpoints, fmt.Sprintf("has no endpoints for %s", v.Port), "start its pods, or compare their labels and the names of their ports with "+describe)
	case !t.To.Address.IsValid():
		fail(api.CauseNoEndpoints, "has no endpoint that is ready for "+t.From.Name, "see 'kubectl describe pod' for those that are left out, and "+describe)
	case !v.Address.IsValid():
		t.add("service", api.Computed, "the name leads straight to %s, so the port stays %s", t.To.Address.Addr(), v.Port)
	default:
		t.clusterIP()
	}
}

// clusterIP adds the steps for the translation of a Service's address.
func (t *tracing) clusterIP() {
	v := t.Via
	at := netip.AddrPortFrom(v.Address, v.Port.Port)
	t.add("service", api.Computed, "%s leads to %s", at, netip.AddrPortFrom(t.To.Address.Addr(), t.Service.Port))
	switch p := v.Probe; {
	case p == nil, p.Outcome == Silent && v.Port.Protocol == UDP:
		t.caveat("kube-proxy's rules for %s were not tested", at)
	case p.Outcome == Answered:
		t.add("service", api.Measured, "a probe from %s to %s was answered", t.From.Name, at)
	default:
		t.fail("service", api.Measured, finding{
			api.CauseServiceProxy, arrived, fmt.Sprintf("%s reaches the pods of %s, but not through %s", t.From.Name, v, at),
			fmt.Sprintf("check that kube-proxy runs on %s and does not masquerade pods, and that net.bridge.bridge-nf-call-iptables and -ip6tables are 1", t.From.Host),
		})
	}
}

// servicesHint returns a clause, after a semicolon, if the destination may be a Service that weave cannot know.
func (t *tracing) servicesHint() string {
	if t.NoServices == "" {
		return ""
	}
	return "; it may be a Service, but " + t.NoServices
}
