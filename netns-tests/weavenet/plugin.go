package weavenet

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
)

const (
	meshDriver      = "weavemesh"
	globalSocket    = "/run/docker/plugins/weave.sock"
	meshSocket      = "/run/docker/plugins/weavemesh.sock"
	multicastOption = "works.weave.multicast"
)

// A call has the arguments of any of Docker's requests to a driver.
type call struct {
	NetworkID, EndpointID, PoolID string
	Pool, SubPool                 netip.Prefix
	Address                       netip.Addr
	Interface                     struct{ MacAddress string }
}

// servePlugin serves both drivers, and creates Docker's network weave unless it exists.
func (d *daemon) servePlugin() {
	for socket, scope := range map[string]string{globalSocket: "global", meshSocket: "local"} {
		serve(listenUnix(socket), handler(func(r *http.Request) (any, error) {
			var c call
			_ = json.NewDecoder(r.Body).Decode(&c) // some requests have no body
			return d.drive(scope, r.URL.Path[1:], c)
		}))
	}
	if d.get("/networks/weave", new(network)) != nil {
		must(d.docker(http.MethodPost, "/networks/create", must(json.Marshal(object{
			"Name": "weave", "Driver": meshDriver, "Options": object{multicastOption: "true"},
			"IPAM": object{"Driver": meshDriver, "Config": []object{{"Subnet": d.subnet}}},
		})))).Close()
	}
}

func (d *daemon) drive(scope, method string, c call) (any, error) {
	port, other := fmt.Sprintf("vethwl%.9s", c.EndpointID), fmt.Sprintf("vethwg%.9s", c.EndpointID)
	switch method {
	case "Plugin.Activate":
		if scope == "global" {
			return object{"Implements": []string{"NetworkDriver"}}, nil
		}
		return object{"Implements": []string{"NetworkDriver", "IpamDriver"}}, nil
	case "NetworkDriver.GetCapabilities":
		return object{"Scope": scope}, nil
	case "NetworkDriver.CreateEndpoint":
		l, err := addPort(port, other)
		if err != nil || c.Interface.MacAddress != "" {
			return object{}, err
		}
		return object{"Interface": object{"MacAddress": l.Attrs().HardwareAddr.String()}}, nil
	case "NetworkDriver.DeleteEndpoint":
		if l, err := host.LinkByName(port); err == nil {
			warn(host.LinkDel(l))
		}
	case "NetworkDriver.Join":
		reply := object{"InterfaceName": object{"SrcName": other, "DstPrefix": "ethwe"}}
		var n network
		err := d.get("/networks/"+c.NetworkID, &n)
		if n.Options[multicastOption] == "true" {
			reply["StaticRoutes"] = []object{{"Destination": multicast, "RouteType": 1}}
		}
		return reply, err
	case "IpamDriver.GetDefaultAddressSpaces":
		return object{"LocalDefaultAddressSpace": "weavelocal", "GlobalDefaultAddressSpace": "weaveglobal"}, nil
	case "IpamDriver.RequestPool":
		subnet := cmp.Or(c.Pool, d.subnet)
		id := fmt.Sprintf("weave-%s-%s", subnet, cmp.Or(c.SubPool, subnet))
		return object{"PoolID": id, "Pool": subnet, "Data": object{"com.docker.network.gateway": subnet}}, nil
	case "IpamDriver.RequestAddress":
		p, err := d.requestAddress(c)
		return object{"Address": p}, err
	case "IpamDriver.ReleaseAddress":
		d.release(c.Address.String(), "")
	}
	return object{}, nil
}

func (d *daemon) requestAddress(c call) (netip.Prefix, error) {
	pool := strings.Split(c.PoolID, "-")
	if len(pool) != 3 || pool[0] != "weave" {
		return netip.Prefix{}, fmt.Errorf("the pool %q is not Weave Net's", c.PoolID)
	}
	bits := netip.MustParsePrefix(pool[1]).Bits()
	if p := netip.PrefixFrom(c.Address, bits); p.IsValid() {
		return p, d.claim(noOwner, p)
	}
	p, err := d.allocate(context.Background(), noOwner, netip.MustParsePrefix(pool[2]))
	return netip.PrefixFrom(p.Addr(), bits), err
}
