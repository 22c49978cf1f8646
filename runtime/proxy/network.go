package proxy

import (
	"encoding/json"
	"net/http"
	"net/netip"
	"strings"

	"weave.example/weave/runtime"
)

// NewNetwork is a network that a client creates.
type NewNetwork struct {
	runtime.EngineNetwork
	// Compose is set if the network comes from a compose file that any driver can satisfy.
	Compose bool
}

// composeLabel marks the networks that any release of compose creates.
const composeLabel = "com.docker.compose.network"

// bridgeOptions is the prefix of options that only Docker's bridge driver understands.
const bridgeOptions = "com.docker.network.bridge."

// networkRequest is the body of a request to create a network.
type networkRequest struct {
	Name, Driver, Scope  string
	Internal, EnableIPv6 bool
	EnableIPv4           *bool
	Ingress, ConfigOnly  bool
	ConfigFrom           *struct{ Network string }
	Options, Labels      map[string]string
	IPAM                 struct {
		Driver string
		Config []struct {
			Subnet, IPRange    netip.Prefix
			Gateway            netip.Addr
			AuxiliaryAddresses map[string]netip.Addr
		}
	}
}

// createNetwork answers in place of the engine if Config.CreateNetwork provides the network. Another host may have created it already.
func (x *exchange) createNetwork(body []byte) *reply {
	var asked networkRequest
	if x.cfg.CreateNetwork == nil || json.Unmarshal(body, &asked) != nil { // the engine reports an invalid request
		return nil
	}
	id, err := x.cfg.CreateNetwork(x.ctx, asked.network())
	switch {
	case err != nil:
		return failure(x.call, http.StatusInternalServerError, err.Error())
	case id == "":
		return nil
	}
	return jsonReply(http.StatusCreated, map[string]string{"Id": id, "Warning": ""})
}

func (r networkRequest) network() NewNetwork {
	n := NewNetwork{Compose: r.portable(), EngineNetwork: runtime.EngineNetwork{
		Name: r.Name, Driver: r.Driver, IPAM: r.IPAM.Driver, Options: r.Options, Labels: r.Labels, Internal: r.Internal, IPv6: r.EnableIPv6,
		NoIPv4: r.EnableIPv4 != nil && !*r.EnableIPv4,
	}}
	for _, c := range r.IPAM.Config {
		if n.Reserve(c.AuxiliaryAddresses); c.Subnet.IsValid() {
			n.Subnets = append(n.Subnets, runtime.NetworkSubnet{Prefix: c.Subnet.Masked(), Range: c.IPRange.Masked(), Gateway: c.Gateway})
		}
	}
	return n
}

// portable reports whether the request comes from compose and needs no particular driver.
func (r networkRequest) portable() bool {
	if _, composed := r.Labels[composeLabel]; !composed || r.Driver != "" || r.IPAM.Driver != "" && r.IPAM.Driver != "default" {
		return false
	}
	for key := range r.Options {
		if strings.HasPrefix(key, bridgeOptions) {
			return false
		}
	}
	return !r.Ingress && !r.ConfigOnly && r.ConfigFrom == nil && r.Scope != "swarm"
}
