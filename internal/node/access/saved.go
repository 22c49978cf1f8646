package access

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/wiring"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime"
)

// Keys of the state file.
const (
	membershipPrefix = "membership/" // followed by the network's name, which is empty for the default network; holds a savedMembership
	keyProxy         = "host-proxy"  // holds a savedProxy
)

// savedMembership is the stored form of a membership.
type savedMembership struct {
	state
	Shown []netip.Prefix // see membership.shown
}

// savedProxy is the stored form of the proxy's settings; see api.HostProxyRequest.
type savedProxy struct {
	At, Network     string
	Outside, Public bool
}

// Saved is what the state file says about the host.
type Saved struct {
	members map[string]*membership // by network
	proxy   api.HostProxyRequest
}

// recall loads the memberships, and lists their interfaces in the records. It must be called before the policy opens, because the
// interfaces of the previous run still carry traffic.
func recall(st *store.Store, stack wiring.Stack, rs *inventory.Records, log *slog.Logger) Saved {
	s := Saved{members: map[string]*membership{"": {}}}
	if p, ok := load[savedProxy](st, keyProxy, log); ok {
		s.proxy = api.HostProxyRequest{At: p.At, Network: p.Network, Outside: p.Outside, Public: p.Public}
	}
	for _, r := range st.List(membershipPrefix) {
		if one, ok := load[savedMembership](st, r.Key, log); ok {
			name := strings.TrimPrefix(r.Key, membershipPrefix)
			s.members[name] = &membership{network: name, state: one.state, shown: one.Shown}
		}
	}
	for _, m := range s.members {
		if m.present() {
			link := stack.Link(m.Segment)
			m.mac = link.MAC
			m.wired = common(runtime.Add(m.held(), m.shown), link.Addresses)
		}
	}
	rs.SetHost(s.interfaces())
	return s
}

// textUnreadable is the failure of a damaged record. The user's next expose or hide ends it.
const textUnreadable = "cannot read where this host was exposed; run 'weave expose' again, or 'weave hide'"

// load reads a record, and reports whether it exists. It deletes an unreadable record, and reports the loss.
func load[T any](st *store.Store, key string, log *slog.Logger) (v T, ok bool) {
	text, ok := st.Get(key)
	if !ok {
		return v, false
	}
	if err := json.Unmarshal(text, &v); err != nil {
		failure.Note(log, err, textUnreadable)
		st.Keep(store.Save{Key: key})
		return v, false
	}
	return v, true
}

// sorted returns the memberships by name. That of the default network is the first.
func (s *Saved) sorted() []*membership {
	return slices.SortedFunc(maps.Values(s.members), func(a, b *membership) int { return cmp.Compare(a.network, b.network) })
}

// interfaces returns all addresses that the host holds or that may carry traffic.
func (s *Saved) interfaces() (list []inventory.HostInterface) {
	for _, m := range s.sorted() {
		if all := runtime.Add(m.held(), m.shown); len(all) > 0 {
			list = append(list, inventory.HostInterface{Segment: m.Segment, Network: m.NetworkID, MAC: m.mac, Addresses: all, Exposed: m.exposed()})
		}
	}
	return list
}

// recordOf returns the change that stores the host's membership in a network, or that deletes it if it has ended.
func (s *Saved) recordOf(network string) store.Save {
	key := membershipPrefix + network
	m := s.members[network]
	if m == nil {
		return store.Save{Key: key}
	}
	hidden := m.isDefault() && len(m.Places) == 0 && len(m.shown) == 0 && m.Withdrawn == nil
	return encode(key, savedMembership{state: m.state, Shown: m.shown}, hidden)
}

// encode returns the change that stores v, or that deletes the key if v is empty.
func encode(key string, v any, empty bool) store.Save {
	save := store.Save{Key: key}
	if !empty {
		save.Value, _ = json.Marshal(v) // these types cannot fail
	}
	return save
}

// save writes a membership to the disk, or fails.
func (e *Exposure) save(m *membership) error {
	return e.cfg.Store.Update([]store.Save{e.saved.recordOf(m.network)})
}

// keep is like save for a change that has happened, also if the disk fails. It updates the records too.
func (e *Exposure) keep(m *membership) {
	e.cfg.Store.Keep(e.saved.recordOf(m.network))
	e.cfg.Records.SetHost(e.saved.interfaces())
}

// changeProxy saves a change of the proxy's settings.
func (e *Exposure) changeProxy(ctx context.Context, change func(*api.HostProxyRequest) error) error {
	return e.locked(ctx, func() error {
		if err := change(&e.saved.proxy); err != nil {
			return err
		}
		p := e.saved.proxy
		saved := savedProxy{At: p.At, Network: p.Network, Outside: p.Outside, Public: p.Public}
		return e.cfg.Store.Update([]store.Save{encode(keyProxy, saved, p.At == "")})
	})
}
