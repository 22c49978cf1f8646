package containers

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/internal/store"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/networks"
)

// odd is an engine with every quirk.
type odd struct {
	NoQuirks
	neighbours map[string][]Neighbour // of the container "asker", by name
}

func (odd) Returns(_ runtime.Container, e ports.Endpoint) bool { return e.OwnsAddresses }
func (odd) Network(e ports.Endpoint) (string, bool)            { return "id-" + e.Network, e.Driver == "odd" }

func (q odd) Neighbours(id, name string) ([]Neighbour, bool) {
	return q.neighbours[name], id == "asker"
}

// listed is a Catalogue that never changes.
type listed struct {
	Catalogue
	all networks.List
}

func (c listed) List() networks.List { return c.all }

// empty returns Containers without ports, names or engines.
func empty(t *testing.T) *Containers {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	st, err := store.Open(filepath.Join(t.TempDir(), "state"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = st.Close() })
	beside := func([]netip.Prefix) []netip.Prefix { return nil }
	all, err := ports.Open(t.Context(), ports.Config{Default: &oneSpace{}, Segments: noSegments{}, Store: st, Beside: beside, Log: log})
	if err != nil {
		t.Fatal(err)
	}
	none := func(string) (runtime.Target, error) { return runtime.Target{}, netlink.ErrNoTarget }
	host := Host{Self: "here", Store: st, Ports: all, Resolve: none, Log: log}
	host.Cfg.Names.Domain = "weave.local"
	cs, err := Open(host)
	if err != nil {
		t.Fatal(err)
	}
	return cs
}

// A short name stays the engine's if a neighbour has it, unless that has asked weave for it.
func TestReplicasOf(t *testing.T) {
	cs := empty(t)
	address := netip.MustParsePrefix("10.32.0.1/12")
	replica := strings.Repeat("1", 64)
	r := ports.Request{Owner: replica, Target: runtime.Target{ID: runtime.Identity{Dev: 4, Inode: 1}}, Addresses: []netip.Prefix{address}}
	if _, err := cs.Ports.Attach(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	cs.saveRecord(replica, record{Labels: map[string]string{runtime.LabelHostname: "other db"}})
	cs.AddQuirks("plain", NoQuirks{})
	cs.AddQuirks("odd", odd{neighbours: map[string][]Neighbour{
		"cache": {{ID: "plain"}}, "db": {{ID: replica}}, "other": {{ID: replica, Private: true}},
	}})
	for name, want := range map[string]bool{"cache": true, "db": false, "other": true, "mail": false} {
		local := cs.replicasOf(cs.neighbours("asker", name)[""], name, []scope{{sees: address.Contains}}) == nil
		if local != want || len(cs.neighbours("stranger", name)) > 0 {
			t.Errorf("%s: got %v, want %v, and no neighbours for a container of another engine", name, local, want)
		}
	}
}

// A container keeps one address in each subnet, and none that it cannot return to.
func TestKeep(t *testing.T) {
	cs, c := empty(t), runtime.Container{ID: "web"}
	cs.AddQuirks("odd", odd{})
	cs.identify(c)
	for _, step := range []struct {
		address string
		returns bool
		want    string
	}{
		{"10.1.0.1/24", false, "[]"},
		{"10.2.0.1/24", true, "[10.2.0.1/24]"},
		{"10.1.0.1/24", true, "[10.1.0.1/24 10.2.0.1/24]"},
		{"10.2.0.9/24", true, "[10.1.0.1/24 10.2.0.9/24]"},
	} {
		cs.keep(c, ports.Endpoint{Addresses: []netip.Prefix{netip.MustParsePrefix(step.address)}, OwnsAddresses: step.returns}, false)
		if got := fmt.Sprint(cs.Had(c.ID)); got != step.want || len(cs.Kept()) != len(cs.Had(c.ID)) {
			t.Errorf("after %s: got %s and %v, want %s", step.address, got, cs.Kept(), step.want)
		}
	}
}

// A port of the default network belongs to a shared network only if a driver says so.
func TestNetworkOf(t *testing.T) {
	cs := empty(t)
	cs.AddQuirks("odd", odd{})
	cs.Catalogue = listed{all: networks.List{{ID: "id-a", Name: "shared", Subnet: netip.MustParsePrefix("10.32.0.0/12")}, {ID: "id-b", Name: "apart", Segment: 3}}}
	for _, c := range []struct {
		segment uint16
		e       ports.Endpoint
		want    string
	}{
		{0, ports.Endpoint{}, ""},
		{0, ports.Endpoint{Driver: ports.Plugin, Network: "id-a"}, "shared"},
		{0, ports.Endpoint{Driver: "odd", Network: "a"}, "shared"},
		{0, ports.Endpoint{Driver: "odd", Network: "b"}, ""},
		{3, ports.Endpoint{}, "apart"},
		{4, ports.Endpoint{}, ""},
	} {
		if got := cs.networkOf(c.segment, c.e).Name; got != c.want {
			t.Errorf("%d, %+v: got %q, want %q", c.segment, c.e, got, c.want)
		}
	}
}

// A target that this host lacks stays unknown for ps, but the user learns which host has it.
func TestLocateListed(t *testing.T) {
	cs := empty(t)
	cs.Directory = func() *directory.Directory {
		return &directory.Directory{Entries: []directory.Entry{
			{Kind: api.EndContainer, ID: "1", Name: "shop-db-1", Service: "shop/db", Peer: "there"},
			{Kind: api.EndContainer, ID: strings.Repeat("2", 64), Name: "shop-web-1", Service: "shop/web", Peer: "here"},
			{Kind: api.EndContainer, ID: strings.Repeat("3", 64), Name: "shop-web-2", Service: "shop/web", Peer: "here"},
		}}
	}
	for i, e := range cs.Directory().Entries[1:] {
		cs.identify(runtime.Container{ID: e.ID, Name: e.Name})
		r := ports.Request{Owner: e.ID, Target: runtime.Target{ID: runtime.Identity{Dev: 4, Inode: uint64(i + 1)}}}
		r.Addresses = []netip.Prefix{netip.MustParsePrefix("10.32.0." + e.ID[:1] + "/12")}
		if _, err := cs.Ports.Attach(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}
	for word, want := range map[string]string{
		"shop/db": "shop/db is on there", "shop/web": "shop-web-1, shop-web-2", "shop/none": "no running container", "/shop/db": netlink.ErrNoTarget.Error(),
	} {
		_, err := cs.locate(t.Context(), word)
		if !strings.Contains(fmt.Sprint(err), want) || errors.Is(err, netlink.ErrNoTarget) == (word == "shop/web") || api.KindOf(UserError(err)) != api.KindInvalid {
			t.Errorf("%s: got %v, want %q", word, err, want)
		}
	}
}

func TestOneContainer(t *testing.T) {
	of := func(engine string, running bool) meaning {
		return meaning{container: &runtime.Container{ID: engine, Engine: engine, Running: running}}
	}
	if c, err := oneContainer("web", []meaning{of("a", false), of("b", true), {}}); err != nil || c.Engine != "b" {
		t.Errorf("got %+v, %v; want the running one", c, err)
	}
	if _, err := oneContainer("web", []meaning{of("a", true), of("b", true)}); !strings.Contains(fmt.Sprint(err), "say a:web or b:web") {
		t.Errorf("both run: %v", err)
	}
}
