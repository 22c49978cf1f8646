package api

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"text/tabwriter"
)

// Networks creates networks on behalf of engines' plugins. Docker's driver does not use it.
type Networks interface {
	// JoinNetwork creates a network on all hosts, or joins an existing one with the same name if that satisfies the request.
	JoinNetwork(ctx context.Context, req NetworkRequest) (Network, error)
}

// NetworkRequest describes a network. The daemon chooses values for empty fields.
type NetworkRequest struct {
	Name    string
	File    string // the engine's file for the network, if known; the network is removed with it
	New     bool   // the engine has no network of this name, so one that it created earlier is obsolete
	Subnets []NetworkSubnet
	IPv6    bool // add an IPv6 subnet

	Internal        bool
	Options, Labels map[string]string
}

// NetworkSubnet is a subnet of a network.
type NetworkSubnet struct {
	Prefix  netip.Prefix
	Range   netip.Prefix // the part to allocate from; invalid = all
	Gateway netip.Addr   // invalid = none
}

// Network is the result of JoinNetwork.
type Network struct {
	ID      string // the same on all hosts
	Subnets []NetworkSubnet
}

// NetworkStatus describes a network in a Report.
type NetworkStatus struct {
	Name       string
	Subnets    []string
	Containers int      // on all hosts
	Hosts      []string // hosts with containers, as NICKNAME(COUNT)
	Fault      string   `json:",omitempty"` // why it cannot be used
}

// RenderNetworks returns the output of `weave status networks`.
func RenderNetworks(r Report) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "NETWORK\tSUBNET\tCONTAINERS\tHOSTS")
	for _, n := range r.Networks {
		hosts := list(n.Hosts)
		if n.Fault != "" {
			hosts += " - " + n.Fault
		}
		fmt.Fprintf(w, "%s\t%s\t%d\t%s\n", n.Name, strings.Join(n.Subnets, ","), n.Containers, hosts)
	}
	_ = w.Flush() // a Builder does not fail
	return b.String()
}

func (s *Server) addNetworkRoutes(mux *http.ServeMux) {
	if b := s.backends.Networks; b != nil {
		mux.HandleFunc("POST /network", jsonRoute(b.JoinNetwork))
	}
}

// JoinNetwork creates a network on all hosts; see Networks.
func (c *Client) JoinNetwork(ctx context.Context, req NetworkRequest) (Network, error) {
	return decode[Network](c.sendJSON(ctx, "/network", req))
}
