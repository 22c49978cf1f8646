package names

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/peer"
)

var thisHost, otherHost = peer.Name{2, 5: 1}, peer.Name{2, 5: 2}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// expect compares the printed form of a value.
func expect(t *testing.T, what string, got any, want string) {
	t.Helper()
	if fmt.Sprint(got) != want {
		t.Errorf("%s: got %v, want %s", what, got, want)
	}
}

func openStore(t *testing.T) *store.Store {
	t.Helper()
	st, err := store.Open(filepath.Join(t.TempDir(), "weave.db"))
	must(t, err)
	t.Cleanup(func() { st.Close() })
	return st
}

// runLoop runs the core of a Server without peers. A second call with the same store stands for a restart.
func runLoop(t *testing.T, st *store.Store) *Server {
	t.Helper()
	m, self := &cluster.Mesh{}, peer.PeerView{Name: thisHost, Incarnation: 1}
	m.View.Store(&peer.View{Self: self, Peers: []*peer.PeerView{&self}})
	l, err := OpenServer(t.Context(), ServerConfig{
		Name: thisHost, Cfg: config.NameConfig{Domain: "weave.local", Listen: netip.MustParseAddrPort("127.0.0.1:0")},
		Store: st, Mesh: m, Log: slog.New(slog.DiscardHandler),
	})
	must(t, err)
	l.Close()
	t.Cleanup(wait.Alongside(t.Context(), func(ctx context.Context) { _ = l.loop.Run(ctx) }))
	return l
}

// host returns the address 10.32.0.n.
func host(n byte) netip.Addr { return netip.AddrFrom4([4]byte{10, 32, 0, n}) }

func record(ownerID, label string, n byte) dns.Record {
	return dns.Record{OwnerID: ownerID, Name: label + ".weave.local", Addr: host(n)}
}

// contents returns the records as "owner:label:n". It checks that the catalogue and the state file have the same.
func contents(t *testing.T, l *Server) string {
	t.Helper()
	short := func(ownerID, name string, a netip.Addr) string {
		return fmt.Sprintf("%s:%s:%d", ownerID, strings.TrimSuffix(dns.Canonical(name), ".weave.local"), a.As4()[3])
	}
	var saved, served []string
	for _, h := range l.Hosted() {
		saved = append(saved, short(h.Owner, h.Name, h.Address))
	}
	for _, e := range l.index.Entries() {
		if !e.Dead {
			served = append(served, short(e.OwnerID, e.Name, e.Addr))
		}
	}
	if slices.Sort(served); !slices.Equal(served, slices.Sorted(slices.Values(saved))) {
		t.Errorf("serves %v, but has saved %v", served, saved)
	}
	return strings.Join(served, " ")
}

func TestUnregister(t *testing.T) {
	l := runLoop(t, openStore(t))
	for _, c := range []struct {
		ownerID, name string
		addr          netip.Addr
		left          string
	}{
		{ownerID: "a", left: "ab:db:3"},
		{name: "DB.weave.local.", left: "a:web:1"},
		{addr: host(1), left: "a:db:2 ab:db:3"},
		{ownerID: "a", name: "db.weave.local", left: "a:web:1 ab:db:3"},
		{ownerID: "a", name: "db.weave.local", addr: host(2), left: "a:db:1 a:web:1 ab:db:3"},
		{ownerID: "a", name: "db.weave", left: "a:db:1 a:db:2 a:web:1 ab:db:3"},
		{ownerID: "ab", addr: host(1), left: "a:db:1 a:db:2 a:web:1 ab:db:3"},
		{},
	} {
		must(t, l.Add(t.Context(), []dns.Record{record("a", "Db", 1), record("a", "db", 2), record("a", "web", 1), record("ab", "db", 3)}))
		must(t, l.Unregister(t.Context(), c.ownerID, c.name, c.addr))
		expect(t, fmt.Sprintf("%q %q %v", c.ownerID, c.name, c.addr), contents(t, l), c.left)
	}
}

func TestUnregisterNames(t *testing.T) {
	l := runLoop(t, openStore(t))
	list := []netip.Prefix{netip.PrefixFrom(host(1), 12), netip.PrefixFrom(host(2), 12)}
	must(t, l.Register(t.Context(), "a", []string{"db.weave.local", "db.example.com"}, list))
	var changed []string
	l.OnChange(func(ownerIDs ...string) { changed = append(changed, ownerIDs...) })
	for _, c := range []struct {
		name, ownerID string
		list          []netip.Prefix
		left, changed string
	}{
		{"no owner", "", list, "a:db:1 a:db:2", "[]"},
		{"an empty list", "a", list[:0], "a:db:1 a:db:2", "[]"},
		{"one address", "a", list[:1], "a:db:2", "[a]"},
		{"again", "a", list[:1], "a:db:2", "[]"},
		{"no list", "a", nil, "a:db:2", "[]"},
	} {
		changed = nil
		l.UnregisterNames(t.Context(), c.ownerID, c.list)
		expect(t, c.name, contents(t, l), c.left)
		expect(t, c.name+": changed", changed, c.changed)
	}
	l.UnregisterAll(t.Context(), "a")
	expect(t, "all", contents(t, l), "")
	expect(t, "all: changed", changed, "[a]")
}

func TestRefusedAddChangesNothing(t *testing.T) {
	l := runLoop(t, openStore(t))
	must(t, l.Add(t.Context(), []dns.Record{record("a", "DB", 1)}))
	err := l.Add(t.Context(), []dns.Record{record("a", "db", 1), record("a", "web", 1), record("a", "no name", 1)})
	if api.KindOf(err) != api.KindInvalid {
		t.Errorf("got %v, want an invalid request", err)
	}
	expect(t, "records", contents(t, l), "a:db:1")
	if saved := l.Records("a"); len(saved) != 1 || saved[0].Name != "DB.weave.local" {
		t.Errorf("saved %v, want the first record", saved)
	}
}

// Callers tell a slow disk by store.ErrSlow.
func TestAddWrapsTheStoresError(t *testing.T) {
	l := runLoop(t, openStore(t))
	l.Store.Close()
	err := l.Register(t.Context(), "a", []string{"db.weave.local"}, []netip.Prefix{netip.PrefixFrom(host(1), 12)})
	if cause := l.Store.Put("key", nil); err == nil || !errors.Is(err, errors.Unwrap(cause)) || api.KindOf(err) != api.KindFailed {
		t.Errorf("got %v, want %v", err, cause)
	}
	expect(t, "records", contents(t, l), "")
}

func TestRestartKeepsTheLiving(t *testing.T) {
	st := openStore(t)
	must(t, runLoop(t, st).Add(t.Context(), []dns.Record{record("a", "db", 1), record("b", "db", 2), record("c", "web", 3)}))
	l := runLoop(t, st)
	must(t, l.Restore(t.Context(), func(ownerID string) bool { return ownerID != "b" }))
	expect(t, "restored", contents(t, l), "a:db:1 c:web:3")
	l.Prune(t.Context(), func(ownerID string) bool { return ownerID == "c" })
	expect(t, "pruned", contents(t, l), "c:web:3")
}

func TestFitFollowsHealth(t *testing.T) {
	l := runLoop(t, openStore(t))
	var health map[string]string
	l.HealthOf = func(ownerID string) string { return health[ownerID] }
	must(t, l.Add(t.Context(), []dns.Record{record("a", "db", 1), record("b", "db", 2)}))
	for _, c := range []struct{ a, b, want string }{
		{"unhealthy", "", "[10.32.0.2]"},
		{"", HealthNew, "[10.32.0.1]"},
		{"paused", "starting", "[10.32.0.1 10.32.0.2]"},
		{"", "", "[10.32.0.1 10.32.0.2]"},
	} {
		health = map[string]string{"a": c.a, "b": c.b}
		must(t, errors.Join(l.Refresh(t.Context(), "a"), l.Refresh(t.Context(), "b")))
		expect(t, fmt.Sprint(health), l.Fit([]string{"DB."}, []netip.Addr{host(1), host(2)}), c.want)
	}
}

func TestSpellingOfNames(t *testing.T) {
	l := &Server{Cfg: config.NameConfig{Domain: "weave.local"}}
	for _, c := range []struct {
		name, spellings string
		valid, foreign  bool
	}{
		{"db", "[db db.weave.local]", true, false},
		{"DB.Weave.Local.", "[db db.weave.local]", true, false},
		{"a.b.weave.local", "[a.b a.b.weave.local]", true, false},
		{"db.example.com", "[db.example.com]", true, true},
		{"db.notweave.local", "[db.notweave.local]", true, true},
		{"weave.local", "[weave.local]", true, true},
		{"a b", "[a b a b.weave.local]", false, false},
	} {
		names := []string{c.name}
		expect(t, c.name, l.Spellings(l.Qualify(append(names, " "))), c.spellings)
		if err, warnings := l.Check(names), l.Foreign(names); (err == nil) != c.valid || (warnings != nil) != c.foreign {
			t.Errorf("%s: got %v and %q, want %+v", c.name, err, warnings, c)
		}
	}
}

func TestWithoutNames(t *testing.T) {
	var l *Server
	if err := l.Check([]string{"db"}); api.KindOf(err) != api.KindInvalid {
		t.Errorf("got %v, want an invalid request", err)
	}
	must(t, errors.Join(l.Check(nil), l.Register(t.Context(), "a", []string{"db"}, nil), l.Refresh(t.Context(), "a"), l.Restore(t.Context(), nil)))
	expect(t, "look-ups", []any{l.Of("a"), l.Lookup("db"), l.Records("a"), l.Holders(host(1)), l.At("a", host(1))}, "[[] [] [] [] []]")
	expect(t, "Fit", l.Fit([]string{"db"}, []netip.Addr{host(1)}), "[10.32.0.1]")
}

func TestShows(t *testing.T) {
	l := runLoop(t, openStore(t))
	must(t, l.Add(t.Context(), []dns.Record{
		record("a", "db", 1), record(api.Extern, "printer", 2), record(api.Extern, "alias", 1), record(api.Extern, "secret", 3), record("b", "web", 4),
	}))
	segments := map[netip.Addr]uint16{host(3): 9, host(4): 7}
	l.Visible = func(segment uint16, _, a netip.Addr) bool { return segments[a] == segment }
	for name, c := range map[string]struct {
		n    byte
		want bool
	}{
		"a container of the client's network":        {4, true},
		"a container of another, with an added name": {1, false},
		"an added address":                           {2, true},
		"an added address in another network":        {3, false},
	} {
		if got := l.Shows(7, host(100), host(c.n)); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
