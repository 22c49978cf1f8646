package api

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"text/tabwriter"
)

// Networks makes networks at the request of engines' plugins. Docker's driver needs no such request.
type Networks interface {
	// JoinNetwork makes a network on all hosts, or joins the one that has its name if that has all that is asked for.
	JoinNetwork(ctx context.Context, req NetworkRequest) (Network, error)
}

// NetworkRequest says what a network is to have. What is left out is chosen.
type NetworkRequest struct {
	Name    string
	File    string // where its engine keeps it; once that is gone so is the network. "": not known
	New     bool   // its engine has none of that name: if there is one that it made before, it is over
	Subnets []NetworkSubnet
	IPv6    bool // with a subnet of IPv6

	Internal        bool
	Options, Labels map[string]string
}

// NetworkSubnet is one of a network.
type NetworkSubnet struct {
	Prefix  netip.Prefix
	Range   netip.Prefix // that containers get addresses of; invalid: all
	Gateway netip.Addr   // invalid: none
}

// Network is what there is now.
type Network struct {
	ID      string // the same on all hosts
	Subnets []NetworkSubnet
}

// NetworkStatus is a network as reports show it.
type NetworkStatus struct {
	Name       string
	Subnets    []string
	Containers int      // on all hosts
	Hosts      []string // those with containers, as NICKNAME(COUNT)
	Fault      string   `json:",omitempty"` // why it cannot be used
}

// RenderNetworks makes the text of `weave status networks`.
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

// JoinNetwork makes a network on all hosts; see Networks.
func (c *Client) JoinNetwork(ctx context.Context, req NetworkRequest) (out Network, _ error) {
	text, err := c.sendJSON(ctx, "/network", req)
	if err == nil {
		err = json.Unmarshal([]byte(text), &out)
	}
	return out, err
}
