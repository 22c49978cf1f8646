package expose

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"net/netip"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/hostnet"
	"weave.example/weave/internal/node/records"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime"
)

const (
	// keyExpose is the state file's key for savedDefault.
	keyExpose = "expose"
	// keyNetworks is its key for each savedSeparate, by the name of the network.
	keyNetworks = "hostnetworks"
)

// savedDefault is the JSON of the default network's membership, and of the proxy's settings.
type savedDefault struct {
	Places       records.Places
	Plain        []netip.Prefix
	Shown        []netip.Prefix
	Named        []named
	Proxy        string      // IP:port; "" without a proxy
	ProxyNetwork string      `json:",omitempty"`
	ProxyOutside bool        `json:",omitempty"`
	ProxyPublic  bool        `json:",omitempty"`
	Withdrawn    *withdrawal `json:",omitempty"`
}

// savedSeparate is the JSON of a separate network's membership.
type savedSeparate struct {
	Exposed   bool
	Names     []string
	Segment   uint16
	Addresses []netip.Prefix
	NetworkID string      `json:",omitempty"`
	Withdrawn *withdrawal `json:",omitempty"`
}

// Saved is what the state file says about the host.
type Saved struct {
	members map[string]*membership // by network
	proxy   api.HostProxyRequest
}

// Recall loads the memberships, and lists their interfaces in the records. It must be called before the policy opens, because the
// interfaces of the previous run still carry traffic.
func Recall(st *store.Store, stack hostnet.Stack, rs *records.Records, log *slog.Logger) Saved {
	d := load[savedDefault](st, keyExpose, log)
	s := Saved{
		members: map[string]*membership{
			"": {state: state{Places: d.Places, Plain: d.Plain, Named: d.Named, Withdrawn: d.Withdrawn}, shown: d.Shown},
		},
		proxy: api.HostProxyRequest{At: d.Proxy, Network: d.ProxyNetwork, Outside: d.ProxyOutside, Public: d.ProxyPublic},
	}
	for name, one := range load[map[string]*savedSeparate](st, keyNetworks, log) {
		if one == nil || name == "" {
			continue
		}
		m := &membership{network: name}
		m.state = state{NetworkID: one.NetworkID, Segment: one.Segment, Exposed: one.Exposed, Places: placesOf(one.Addresses), Withdrawn: one.Withdrawn}
		m.bind(one.Names, everywhere)
		s.members[name] = m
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

// load reads a record, if there is one. It deletes an unreadable record and reports that.
func load[T any](st *store.Store, key string, log *slog.Logger) (v T) {
	text, ok := st.Get(key)
	if !ok {
		return v
	}
	err := json.Unmarshal(text, &v)
	if err == nil {
		return v
	}
	failure.Note(log, err, textUnreadable)
	st.Keep(store.Save{Key: key})
	return *new(T)
}

func placesOf(addresses []netip.Prefix) (places records.Places) {
	for _, p := range addresses {
		places = append(places, records.Place{Got: p})
	}
	return places
}

// sorted returns the memberships by name. That of the default network is the first.
func (s *Saved) sorted() []*membership {
	return slices.SortedFunc(maps.Values(s.members), func(a, b *membership) int { return cmp.Compare(a.network, b.network) })
}

// interfaces returns all addresses that the host holds or that may carry traffic.
func (s *Saved) interfaces() (list []records.HostInterface) {
	for _, m := range s.sorted() {
		if all := runtime.Add(m.held(), m.shown); len(all) > 0 {
			list = append(list, records.HostInterface{Segment: m.Segment, Network: m.NetworkID, MAC: m.mac, Addresses: all, Exposed: m.exposed()})
		}
	}
	return list
}

// recordOf returns the record of the state file that has a membership.
func (s *Saved) recordOf(m *membership) store.Save {
	if m.isDefault() {
		d := savedDefault{
			Places: m.Places, Plain: m.Plain, Shown: m.shown, Named: m.Named, Withdrawn: m.Withdrawn,
			Proxy: s.proxy.At, ProxyNetwork: s.proxy.Network, ProxyOutside: s.proxy.Outside, ProxyPublic: s.proxy.Public,
		}
		return encode(keyExpose, d, len(d.Places) == 0 && len(d.Shown) == 0 && d.Proxy == "" && d.Withdrawn == nil)
	}
	all := map[string]savedSeparate{}
	for _, m := range s.sorted()[1:] {
		all[m.network] = savedSeparate{
			Exposed: m.Exposed, Names: slices.Sorted(slices.Values(m.namesAt(everywhere))),
			Segment: m.Segment, Addresses: m.Places.Addresses(), NetworkID: m.NetworkID, Withdrawn: m.Withdrawn,
		}
	}
	return encode(keyNetworks, all, len(all) == 0)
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
	return e.cfg.Store.Update([]store.Save{e.saved.recordOf(m)})
}

// keep is like save for a change that has happened, also if the disk fails. It updates the records too.
func (e *Exposure) keep(m *membership) {
	e.cfg.Store.Keep(e.saved.recordOf(m))
	e.cfg.Records.SetHost(e.saved.interfaces())
}

// changeProxy saves a change of the proxy's settings, which share a record with the default network's membership.
func (e *Exposure) changeProxy(ctx context.Context, change func(*api.HostProxyRequest) error) error {
	return e.locked(ctx, func() error {
		if err := change(&e.saved.proxy); err != nil {
			return err
		}
		return e.save(e.member(""))
	})
}
