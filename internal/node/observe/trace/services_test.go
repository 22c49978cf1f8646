package trace

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	"weave.example/weave/internal/node/observe/trace/diagnosis"
)

func TestServices(t *testing.T) {
	addr := func(n byte) netip.Addr { return netip.AddrFrom4([4]byte{10, 32, 0, n}) }
	pod := func(name string, n byte) api.Interface {
		return api.Interface{ID: name, Name: name, Network: api.DefaultNetwork, Addresses: []netip.Prefix{netip.PrefixFrom(addr(n), 12)}}
	}
	survey := api.Survey{Hosts: []api.Host{
		{Name: "one", Containers: []api.Interface{pod("front.shop", 1), pod("web.shop", 2)}},
		{Name: "two", Containers: []api.Interface{pod("new.shop", 3), pod("late.shop", 4)}},
	}}
	backends := []api.Backend{
		{Address: addr(2), Ready: true, Ports: map[string]uint16{"tcp/80": 8080}},
		{Address: addr(3), Ready: true, Ports: map[string]uint16{"tcp/80": 9090}, Hostname: "new"},
		{Address: addr(4), Ports: map[string]uint16{"tcp/80": 9090}},
	}
	ports := []string{"tcp/80"}
	all := []api.ClusterService{
		{Namespace: "other", Name: "web", ExternalName: "example.com"},
		{Namespace: "shop", Name: "web", Addresses: []netip.Addr{addr(101)}, Ports: ports, Backends: backends},
		{Namespace: "shop", Name: "near", Addresses: []netip.Addr{addr(102)}, Ports: ports, Backends: backends, NodeLocal: true},
		{Namespace: "shop", Name: "starting", Addresses: []netip.Addr{addr(103)}, Ports: ports, Backends: backends[2:]},
		{Namespace: "shop", Name: "each", Backends: backends},
	}
	var refusal error
	tracer := New(Host{
		Services:  func() ([]api.ClusterService, error) { return all, refusal },
		KnownEnds: func(context.Context, api.KnownEndsRequest) ([]api.KnownEnd, error) { return nil, nil },
		Lookup:    func(string) []dns.Record { return nil },
		Directory: func() *directory.Directory { return &directory.Directory{} },
	})
	check := func(to string, port uint16, want string) {
		t.Helper()
		service := diagnosis.Service{Protocol: diagnosis.TCP, Port: port}
		facts, err := tracer.resolve(t.Context(), view{survey, directory.FromSurvey(survey)}, api.Flow{From: "shop/front", To: to}, service)
		got := fmt.Sprint(err)
		if err == nil {
			var ends []string
			for _, f := range facts {
				ends = append(ends, fmt.Sprint(f.To.OwnName, ":", f.Service.Port))
			}
			got = fmt.Sprint(ends, facts[0].LeftOut, diagnosis.ExplainAll(facts).Verdict)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s %d: got %s, want %s", to, port, got, want)
		}
	}
	for _, to := range []string{"10.32.0.101", "web", "shop/web", "web.shop", "web.shop.svc", "Web.shop.svc.k8s.example."} {
		check(to, 80, "[web.shop:8080 new.shop:9090] [late.shop on two (not ready)]")
	}
	check("web.shop", 8080, "[web.shop:8080] []") // the pod
	check("web.shop.svc", 8080, "no-service-port")
	check("near", 80, "[web.shop:8080] [new.shop on two (internalTrafficPolicy is Local)")
	check("starting", 80, "has no endpoint that is ready")
	check("each", 80, "[web.shop:80 new.shop:80]")
	check("new.each", 80, "[new.shop:80] []")
	check("new.each.shop.svc.cluster.local", 80, "[new.shop:80] []")
	check("web.other", 80, "only another name for example.com")

	all, refusal = nil, errors.New("the role is old")
	check("web.shop.svc", 80, "the role is old")
	check("each", 80, "it may be a Service, but the role is old")
	check("web.shop", 80, "[web.shop:80] []")
}
