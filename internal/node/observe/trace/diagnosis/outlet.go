package diagnosis

import (
	"fmt"

	"weave.example/weave/internal/api"
)

// Outlet describes an address on the interface by which containers reach the outside. Users know that as the way out.
type Outlet struct {
	Holders []End // the containers in the source's networks that have it, at their addresses there; none if only its subnet is known
	Docker  bool  // one of them is in a network of weave's drivers for Docker, where the outlet is eth0 by default
}

// eth0Hint ends a remedy for a container in such a network.
const eth0Hint = "; if it takes the address of eth0, create the network with the option com.docker.network.container_iface_prefix=eth"

// explain returns the fault of a connection to the outlet at e.
func (o *Outlet) explain(e End) (text, remedy string) {
	whose := "is in the subnet of containers' ways out"
	var holders []string
	for _, h := range o.Holders {
		holders = append(holders, h.Name+" on "+h.Host)
	}
	if holders != nil {
		whose = "is the way out of " + api.Some(holders)
	}
	text = fmt.Sprintf("%s %s; each host assigns such addresses by itself, and no neighbour reaches them through weave", e.Address.Addr(), whose)
	remedy = "make the program announce its container's name or weave address"
	if len(o.Holders) == 1 && o.Holders[0].Address.IsValid() {
		remedy += ", " + o.Holders[0].Address.Addr().String()
	}
	if o.Docker {
		remedy += eth0Hint
	}
	return text, remedy
}
