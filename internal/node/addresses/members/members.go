package members

import (
	"cmp"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/networks"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/policy"
)

// Key identifies an endpoint in the network. That of a client has the zero Origin, and the client's name as its ID.
type Key struct {
	Origin peer.Name
	ID     string
}

// KeyOf returns the key of an entry of Directory.
func KeyOf(e directory.Entry) Key {
	origin, _ := peer.ParseName(e.Peer) // a client has none
	return Key{origin, cmp.Or(e.ID, e.Name)}
}

// Table holds the endpoints of all hosts.
type Table struct {
	networks func() *networks.View
	onChange []func()

	mu        sync.Mutex
	known     map[Key]policy.Endpoint
	stopped   map[Key][]filter.Container // of this host's endpoints
	nicknames map[peer.Name]string
	sites     map[string][]netip.Prefix // by the client's name
	departed  []departure               // the latest last
	snapshot  *directory.Directory      // nil after a change
	seen      *networks.View            // by snapshot
	check     doubleCheck
}

// New returns an empty Table. It names the networks of addresses as view does.
func New(view func() *networks.View) *Table {
	return &Table{
		networks: view, known: map[Key]policy.Endpoint{}, stopped: map[Key][]filter.Container{}, nicknames: map[peer.Name]string{},
		check: doubleCheck{changed: map[Key]time.Time{}},
	}
}

// OnChange subscribes to the changes of endpoints. f must not block. OnChange must be called before any loop runs.
func (t *Table) OnChange(f func()) { t.onChange = append(t.onChange, f) }

// Put adds or replaces an endpoint, or removes one without addresses. It reports whether an address has lost its owner.
func (t *Table) Put(k Key, e policy.Endpoint) (departed bool) {
	for _, f := range t.onChange {
		defer f()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	departed = t.noteDeparture(k, e)
	t.check.note(k, t.known[k], e)
	if t.known[k], t.snapshot = e, nil; len(e.Addrs) == 0 {
		delete(t.known, k)
		delete(t.stopped, k)
	}
	return departed
}

// SetStopped replaces the filter.Endpoint.Stopped of a known endpoint, and reports whether that is a change.
func (t *Table) SetStopped(k Key, list []filter.Container) (changed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, known := t.known[k]; !known || reflect.DeepEqual(t.stopped[k], list) {
		return false
	}
	t.stopped[k] = list
	return true
}

// Get returns an endpoint. It has no addresses if it is not known.
func (t *Table) Get(k Key) policy.Endpoint {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.known[k]
}

// All returns all endpoints.
func (t *Table) All() map[Key]policy.Endpoint {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.known)
}

// Len returns the number of endpoints.
func (t *Table) Len() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.known)
}

// SetNickname sets a host's nickname, and reports whether that is a change.
func (t *Table) SetNickname(host peer.Name, nickname string) (changed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if changed = t.nicknames[host] != nickname; changed {
		t.nicknames[host], t.snapshot = nickname, nil
	}
	return changed
}

// ForgetHosts drops the nicknames of hosts, and so their own entries.
func (t *Table) ForgetHosts(hosts []peer.Name) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, host := range hosts {
		delete(t.nicknames, host)
	}
	t.snapshot = nil
}

// Nickname returns a host's last nickname, or "".
func (t *Table) Nickname(host peer.Name) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.nicknames[host]
}

// SetSites sets the subnets behind the clients, by their names. The caller must not modify them afterwards.
func (t *Table) SetSites(sites map[string][]netip.Prefix) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sites = sites
}

// ForFilter converts an endpoint for package filter.
func (t *Table) ForFilter(k Key, e policy.Endpoint) filter.Endpoint {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.forFilter(k, e)
}

func (t *Table) forFilter(k Key, e policy.Endpoint) filter.Endpoint {
	if k.Origin.IsZero() {
		return filter.Endpoint{ID: "client/" + k.ID, Client: k.ID, Names: e.Names, Addrs: e.Addrs}
	}
	var containers []filter.Container
	for _, c := range e.Containers {
		containers = append(containers, filter.Container{Names: c.Names, Labels: c.Labels, Pod: c.Pod})
	}
	return filter.Endpoint{
		ID: k.Origin.String() + "/" + k.ID, Peer: k.Origin.String(), Nickname: t.nicknames[k.Origin], Containers: containers,
		Names: e.Names, Labels: e.Labels, Addrs: slices.Concat(e.Addrs, e.LinkLocal), Host: k.ID == api.HostOwner, Stopped: t.stopped[k],
	}
}

// Directory returns the present directory. The endpoints of a host outlast it by two minutes.
func (t *Table) Directory() *directory.Directory {
	view := t.networks()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.snapshot != nil && t.seen == view {
		return t.snapshot
	}
	keys := slices.Collect(maps.Keys(t.known))
	for host := range t.nicknames {
		if k := (Key{host, api.HostOwner}); t.known[k].Addrs == nil {
			keys = append(keys, k)
		}
	}
	slices.SortFunc(keys, Key.compare)
	d := &directory.Directory{Networks: append(view.Networks.Names(), networks.Default)}
	for _, k := range keys {
		e := EntryOf(new(t.forFilter(k, t.known[k])))
		e.Interfaces = Interfaces(k, t.known[k], view.Networks)
		d.Entries = append(d.Entries, e)
	}
	t.snapshot, t.seen = d, view
	return d
}

// EntryOf returns the entry for a result of ForFilter, without interfaces.
func EntryOf(e *filter.Endpoint) directory.Entry {
	out := directory.Entry{Kind: api.EndContainer, Names: e.Names, Labels: e.Labels, Peer: e.Peer, Nickname: e.Nickname}
	_, out.ID, _ = strings.Cut(e.ID, "/")
	switch out.Service, _ = e.Service(""); {
	case e.Client != "":
		out.Kind, out.ID, out.Name = api.EndClient, "", e.Client
	case e.Host:
		out.Kind, out.Name = api.EndHost, out.Host()
	case len(e.Names) > 0:
		out.Name = e.Names[0]
	default:
		out.Name = out.ID
	}
	return out
}

// Interfaces groups an endpoint's addresses by segment. If it has no links, the subnets tell the segments.
func Interfaces(k Key, e policy.Endpoint, all networks.List) (list []api.Interface) {
	for i, a := range e.Addrs {
		link := policy.Link{Bits: uint8(a.BitLen())}
		if i < len(e.Links) {
			link = e.Links[i]
		} else if home := all.Home(a); home != nil && k.ID != api.HostOwner {
			link.Segment = home.Segment
		}
		at := slices.IndexFunc(list, func(c api.Interface) bool { return c.Segment == link.Segment })
		if at < 0 {
			at, list = len(list), append(list, api.Interface{ID: k.ID, Segment: link.Segment, Network: all.NameAt(link.Segment, a)})
		}
		list[at].Addresses = append(list[at].Addresses, netip.PrefixFrom(a, int(link.Bits)))
	}
	return list
}
