package docker

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"weave.example/weave/runtime"
)

func (d *docker) NetworkUsers(context.Context, string) ([]string, error) { return nil, nil }

// gatewayEngine is an engine that has only a gateway network.
type gatewayEngine struct {
	*docker
	users []string
}

func (e gatewayEngine) NetworkUsers(context.Context, string) ([]string, error) { return e.users, nil }

func (e gatewayEngine) RemoveNetwork(context.Context, string) error {
	e.list = nil
	return nil
}

// Weave's gateway network without a label gives way to a route. An administrator's stays.
func TestGatewayUnderRoute(t *testing.T) {
	const usual = "10.63.240.0/20"
	for _, c := range []struct {
		subnet, routes, option, users string
		want, problem                 string
	}{
		{subnet: usual, routes: "10.0.0.0/16", want: usual},
		{subnet: usual, routes: "10.0.0.0/8", option: "enable_ipv6", want: "192.168.240.0/20"},
		{subnet: usual, routes: "10.0.0.0/8", users: "db web", want: usual, problem: "'docker stop db web'"},
		{subnet: usual, routes: "10.0.0.0/8 172.16.0.0/12 192.168.0.0/16", want: usual, problem: "default-address-pools"},
		{subnet: usual, routes: "10.0.0.0/8", option: "driver.mtu", want: usual},
		{subnet: "10.9.0.0/16", routes: "10.0.0.0/8", want: "10.9.0.0/16"},
	} {
		h, _ := hosts(t)
		h.Nets.cfg.Engine = gatewayEngine{h.docker, strings.Fields(c.users)}
		h.Nets.cfg.Routes = func(string) (list []netip.Prefix, err error) {
			for route := range strings.FieldsSeq(c.routes) {
				list = append(list, netip.MustParsePrefix(route))
			}
			return list, nil
		}
		was := runtime.EngineNetwork{
			Name: runtime.GatewayBridge, Options: maps.Clone(gatewayOptions), Subnets: []runtime.NetworkSubnet{{Prefix: netip.MustParsePrefix(c.subnet)}},
		}
		if c.option != "" {
			was.Options["com.docker.network."+c.option] = "0"
		}
		h.docker.list = []runtime.EngineNetwork{was}
		if err := h.syncGateway(t.Context(), slices.Clone(h.docker.list)); err != nil {
			t.Fatal(err)
		}
		now := h.docker.network(runtime.GatewayBridge)
		if now.Subnets[0].Prefix.String() != c.want || isOurGateway(now) != isOurGateway(was) {
			t.Errorf("%+v: the network is %+v", c, now)
		}
		problem := strings.Join(h.misfits(), "")
		if (problem == "") != (c.problem == "") || !strings.Contains(problem, c.problem) {
			t.Errorf("%+v: the problem is %q", c, problem)
		}
	}
}
