package names

import (
	"net/netip"
	"testing"

	"weave.example/weave/dns/single"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/nodetest"
	"weave.example/weave/peer"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

// engine knows only the container asking.
type engine struct {
	LocalNames
	neighbours map[string][]Neighbour // by name
	order      []runtime.Endpoint
}

var asking = nodetest.Container(9, "asker")

func (e *engine) Neighbours(id, name string) ([]Neighbour, bool) {
	return e.neighbours[name], id == asking.ID
}
func (e *engine) SearchOrder(string) []runtime.Endpoint { return e.order }

func testResolver(t testing.TB, b nodetest.Base, e *engine) *Resolver {
	served := serveNames(t, b)
	return newResolver(ResolverConfig{
		Cfg: served.Cfg, Records: b.Records, Ports: b.Ports, Networks: b.Networks, Names: served,
		Claims: func() *single.View { return &single.View{} }, Engines: []Engine{{LocalNames: e}},
	})
}

// A short name stays the engine's if a neighbour has it, unless that has asked weave for it.
func TestReplicasOf(t *testing.T) {
	b := nodetest.NewBase(t)
	replica := nodetest.Container(1, "")
	replica.Labels = map[string]string{runtime.LabelHostname: "other db"}
	b.Attach(t, replica, 0, "10.32.0.1/12")
	rs := testResolver(t, b, &engine{neighbours: map[string][]Neighbour{
		"cache": {{ID: "plain"}}, "db": {{ID: replica.ID}}, "other": {{ID: replica.ID, Private: true}},
	}})
	for name, want := range map[string]bool{"cache": true, "db": false, "other": true, "mail": false} {
		local := rs.replicasOf(rs.neighbours(asking.ID, name)[""], name, []scope{{sees: netip.Addr.Is4}}) == nil
		if local != want || len(rs.neighbours("stranger", name)) > 0 {
			t.Errorf("%s: got %v, want %v, and no neighbours for a container of another engine", name, local, want)
		}
	}
}

// Links decide first, and then the first of the container's networks that has the name.
func TestMeans(t *testing.T) {
	b := nodetest.NewBase(t, networks.Network{ID: "1", Name: "shop", Segment: 3, Subnet: netip.MustParsePrefix("10.3.0.0/24")})
	b.Attach(t, asking, 0, "10.0.0.9/24")
	b.Attach(t, asking, 3, "10.3.0.9/24")
	e := &engine{}
	rs := testResolver(t, b, e)
	rs.Names.Visible = func(segment uint16, _, a netip.Addr) bool { return uint16(a.As4()[1]) == segment }
	holders := []netip.Prefix{netip.MustParsePrefix("10.0.0.1/24"), netip.MustParsePrefix("10.3.0.1/24")}
	if err := rs.Names.Register(t.Context(), "holder", []string{"db.weave.local"}, holders); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name, suffix string
		order        []runtime.Endpoint
		want         string
	}{
		{"db", "", nil, "db 10.3.0.1"},
		{"db", "weave", nil, "db 10.0.0.1"},
		{"db", "elsewhere", nil, ""},
		{"mail", "", nil, ""},
		{"sql", "", []runtime.Endpoint{{Network: "shop", Links: map[string]string{"sql": "db"}}}, "db 10.3.0.1"},
		{"db", "", []runtime.Endpoint{{Network: "shop", Links: map[string]string{"db": "gone"}}}, ""},
	} {
		e.order = c.order
		got, sees := asker{Resolver: rs, target: nodetest.Namespace(asking.PID)}.Means(c.name, c.suffix)
		for _, p := range holders {
			if sees != nil && sees(p.Addr()) {
				got += " " + p.Addr().String()
			}
		}
		if got != c.want {
			t.Errorf("%s.%s in %v means %q, want %q", c.name, c.suffix, c.order, got, c.want)
		}
	}
}

// serveNames returns a running catalogue of names in weave.local.
func serveNames(tb testing.TB, b nodetest.Base) *Server {
	tb.Helper()
	cfg := config.NameConfig{Domain: "weave.local", Listen: netip.MustParseAddrPort("127.0.0.1:0")}
	l, err := OpenServer(tb.Context(), ServerConfig{Name: peer.Name{2, 1}, Cfg: cfg, Store: b.Store, Mesh: nodetest.Mesh(), Log: nodetest.Quiet})
	if err != nil {
		tb.Fatal(err)
	}
	nodetest.Run(tb, l.Run)
	return l
}
