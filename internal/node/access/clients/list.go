package clients

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/peer"
	"weave.example/weave/peer/clients"
	"weave.example/weave/runtime"
)

// connectedFor is how long a client counts as connected after a handshake. Its keys last 180 seconds, and a keepalive
// renews them 25 seconds later at the latest.
const connectedFor = 210 * time.Second

// ListClients implements api.ListClients.
func (c *Catalogue) ListClients() []api.ClientStatus {
	hosts := map[peer.Name]string{}
	for _, p := range c.Mesh.View.Load().Peers {
		hosts[p.Name] = p.Nickname
	}
	live, r, now, out := *c.live.Load(), c.roster(), time.Now(), []api.ClientStatus{}
	for _, s := range r.clients.Clients {
		if v, ok := live[s.ID]; ok && v.Compare(s.Visit.Claim) >= 0 {
			if s.Visit = v.current(); s.Visit.Endpoint == v.Moves.Previous { // the Gateway has not seen this change yet
				s.Visit.Moves.Previous = v.Endpoint
			}
		}
		line := api.ClientStatus{
			Name: s.Name, PublicKey: base64.StdEncoding.EncodeToString(s.Key[:]), Addresses: addressesOf(s.Addrs), Routes: s.Routes, Exit: s.Exit,
			Expires: s.Expires, AddedBy: s.Creator.String(), LastHandshake: s.Visit.Handshake, Received: s.Visit.Received, Sent: s.Visit.Sent,
			Networks: describeNetworks(&s, r.of[s.ID]),
		}
		if subnet := s.Addrs[0].Masked(); c.Addresses == nil || subnet != c.Addresses.Cfg.DefaultSubnet {
			line.Subnet = subnet
		}
		nickname, reachable := hosts[s.Visit.Host]
		if !s.Visit.Host.IsZero() {
			line.Host, line.Endpoint = cmp.Or(nickname, s.Visit.Host.String()), s.Visit.Endpoint.String()
		}
		line.State, line.Fault = stateOf(&s, c.retired(&s.Client), reachable, now)
		if m := s.Visit.Moves; line.State == api.ClientConnected && m.Alternates(now) {
			line.OtherEndpoint = m.Previous.String()
		}
		out = append(out, line)
	}
	slices.SortStableFunc(out, func(a, b api.ClientStatus) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// stateOf returns a client's state, and the reason if it is unusable. retired says that this host does not accept its password, and
// reachable that this host reaches the host of its visit.
func stateOf(s *clients.Status, retired, reachable bool, now time.Time) (_ api.ClientState, fault string) {
	switch {
	case s.Fault != "":
		return api.ClientUnusable, "it was added during a network partition, and " + s.Fault
	case s.Disabled:
		return api.ClientDisabled, ""
	case s.Expired:
		return api.ClientExpired, ""
	case retired:
		return api.ClientUnusable, fmt.Sprintf("it was added under the password %s, which this host does not accept: remove the client and add it again", s.Secret)
	case reachable && s.Visit.Era == s.Era && now.Sub(s.Visit.Handshake) < connectedFor:
		return api.ClientConnected, ""
	}
	return api.ClientOffline, ""
}

// Traffic returns what each client that is connected to this host has sent and received here, by name.
func (c *Catalogue) Traffic() map[string]runtime.Traffic {
	live, out := *c.live.Load(), map[string]runtime.Traffic{}
	for _, s := range c.All() {
		if v, ok := live[s.ID]; ok && v.Compare(s.Visit.Claim) >= 0 {
			now := v.current()
			out[s.Name] = runtime.Traffic{Sent: now.Received, Received: now.Sent}
		}
	}
	return out
}

// retired reports whether a client was added under a password that this host does not accept.
func (c *Catalogue) retired(client *clients.Client) bool {
	_, ok := c.secretOf(client.Identity())
	return !ok && client.Secret != 0
}

// Retired returns the names of the clients that were added under a password that this host does not accept.
func (c *Catalogue) Retired() (names []string) {
	for _, s := range c.All() {
		if c.retired(&s.Client) {
			names = append(names, s.Name)
		}
	}
	return names
}
