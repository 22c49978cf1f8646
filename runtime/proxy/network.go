package proxy

import (
	"context"
	"encoding/json"
	"net/http"
	"net/netip"
	"strings"

	"weave.example/weave/runtime"
)

// NewNetwork is a network that a client creates.
type NewNetwork struct {
	runtime.Network
	// Compose tells that it is of a compose file that leaves the driver open.
	Compose bool
}

// composeLabel is on the networks that compose makes, in all its releases.
const composeLabel = "com.docker.compose.network"

// bridgeOptions begin options that only Docker's own driver has a meaning for.
const bridgeOptions = "com.docker.network.bridge."

// networkRequest is what a client says of a network.
type networkRequest struct {
	Name, Driver, Scope  string
	Internal, EnableIPv6 bool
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

// createNetwork answers for a network that is the same on all hosts: it may be there already, and who asks for the same gets it.
func (p *Proxy) createNetwork(ctx context.Context, c call, body []byte) change {
	var asked networkRequest
	if p.cfg.CreateNetwork == nil || json.Unmarshal(body, &asked) != nil { // the engine refuses it in its own words
		return change{body: body}
	}
	id, err := p.cfg.CreateNetwork(ctx, asked.network())
	switch {
	case err != nil:
		return change{instead: failure(c, http.StatusInternalServerError, err.Error())}
	case id == "":
		return change{body: body}
	}
	return change{instead: jsonReply(http.StatusCreated, map[string]string{"Id": id, "Warning": ""})}
}

func (r networkRequest) network() NewNetwork {
	n := NewNetwork{Compose: r.portable(), Network: runtime.Network{
		Name: r.Name, Driver: r.Driver, IPAM: r.IPAM.Driver, Options: r.Options, Labels: r.Labels, Internal: r.Internal, IPv6: r.EnableIPv6,
	}}
	for _, c := range r.IPAM.Config {
		if n.Reserve(c.AuxiliaryAddresses); c.Subnet.IsValid() {
			n.Subnets = append(n.Subnets, runtime.NetworkSubnet{Prefix: c.Subnet.Masked(), Range: c.IPRange.Masked(), Gateway: c.Gateway})
		}
	}
	return n
}

// open tells of a network that a compose file does not say more of than any driver can do.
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
