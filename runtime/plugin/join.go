package plugin

import (
	"cmp"
	"encoding/json"
	"log/slog"
	"net/http"
	"os"

	"weave.example/weave/runtime"
)

const (
	joinPath = "/NetworkDriver.Join"
	// routeConnected is libnetwork's route type for a subnet that is reached without a gateway.
	routeConnected = 1
)

// afterJoin lists the methods that dockerd calls between Join and Leave. They need no driver, so they never fail.
var afterJoin = []string{"EndpointOperInfo", "ProgramExternalConnectivity", "RevokeExternalConnectivity"}

type (
	interfaceName struct{ SrcName, DstPrefix string }
	staticRoute   struct {
		Destination string
		RouteType   int
	}
	joinReply struct {
		InterfaceName         interfaceName `json:",omitzero"`
		StaticRoutes          []staticRoute `json:",omitempty"`
		DisableGatewayService bool          `json:",omitempty"`
	}
)

// reply returns the answer to Join. A container without its interface gets no way out either, because packets for the network would leave
// by it.
func (j Joined) reply() joinReply {
	if j.Move == "" {
		return joinReply{DisableGatewayService: true}
	}
	reply := joinReply{InterfaceName: interfaceName{SrcName: j.Move, DstPrefix: cmp.Or(j.Prefix, runtime.Inner)}}
	for _, p := range j.Routes {
		reply.StaticRoutes = append(reply.StaticRoutes, staticRoute{Destination: p.String(), RouteType: routeConnected})
	}
	return reply
}

// joinUnaided joins an endpoint without its driver, which adds routes and names when it is back. It names the interface from CreateEndpoint
// only if that exists, because dockerd would fail otherwise. The interface gets the usual prefix; the driver reports it if another was wanted.
func joinUnaided(endpoint string) Joined {
	for _, segment := range []uint16{0, 1} { // all separate networks use the same name
		free, _ := runtime.Lease{ID: endpoint, Segment: segment}.Names()
		if _, err := os.Stat("/proc/sys/net/ipv4/conf/" + free); err == nil { // a Front may not open netlink sockets
			return Joined{Move: free}
		}
	}
	return Joined{}
}

// unanswered responds to a call for which the driver has given no answer. It refuses every call but Join.
func (c call) unanswered(w http.ResponseWriter, log *slog.Logger, why error) {
	if c.method != joinPath {
		c.refuse(w, log, why)
		return
	}
	var r endpointRequest
	_ = json.Unmarshal(c.body, &r) // no interface is found for an unreadable request
	j := joinUnaided(r.EndpointID)
	log.Warn("the driver has not answered; a container starts without it", "endpoint", r.EndpointID, "interface", j.Move, "why", why)
	answer(w, j.reply())
}
