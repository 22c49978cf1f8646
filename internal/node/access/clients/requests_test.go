package clients

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/ipam"
	"weave.example/weave/peer"
	"weave.example/weave/peer/clients"
	"weave.example/weave/runtime/networks"
)

var thisHost, otherHost = peer.Name{2, 5: 1}, peer.Name{2, 5: 2}

func must(t *testing.T, err error) {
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

func prefixes(text string) (list []netip.Prefix) {
	for word := range strings.FieldsSeq(text) {
		list = append(list, netip.MustParsePrefix(word))
	}
	return list
}

// fixedNetworks is a catalogue of networks that never changes.
type fixedNetworks struct{ view *networks.View }

func (n fixedNetworks) View() *networks.View           { return n.view }
func (fixedNetworks) Watch() (<-chan struct{}, func()) { return nil, func() {} }

// meshWith returns a mesh that accepts secrets. It does not run.
func meshWith(secrets []peer.Secret, peers ...*peer.PeerView) *cluster.Mesh {
	m := &cluster.Mesh{Sessions: &dataplane.SessionLoop{Fast: &dataplane.Fastdp{}}}
	m.Sessions.Accept(secrets)
	m.View.Store(&peer.View{Self: peer.PeerView{Name: thisHost, Incarnation: 1}, Peers: peers})
	return m
}

// runCatalogue runs a Catalogue with its allocator and names, on a host without peers.
func runCatalogue(t *testing.T) *Manager {
	t.Helper()
	st, err := store.Open(filepath.Join(t.TempDir(), "weave.db"))
	must(t, err)
	t.Cleanup(func() { st.Close() })
	m, log := meshWith(nil, &peer.PeerView{Name: thisHost, Incarnation: 1}), slog.New(slog.DiscardHandler)
	ranges, err := config.ParseAddressFlags(config.AddressFlags{Range: config.DefaultRange})
	must(t, err)
	served, err := names.OpenServer(t.Context(), names.ServerConfig{
		Name: thisHost, Cfg: config.NameConfig{Domain: "weave.local", Listen: netip.MustParseAddrPort("127.0.0.1:0")}, Store: st, Mesh: m, Log: log,
	})
	must(t, err)
	c := NewManager(Open(Host{
		Private: [32]byte{9}, Store: st, Mesh: m, Networks: fixedNetworks{&networks.View{}}, Secrets: m.Sessions.Secrets, Accepted: m.Sessions.Secrets, Log: log,
		Endpoint:  func() string { return "" },
		Subnets:   func() []netip.Prefix { return prefixes(config.DefaultRange) },
		HostsIn:   func(netip.Prefix) string { return "" },
		Addresses: addresses.OpenAllocator(ranges, ipam.Config{Name: thisHost}, st, m, log),
	}), served)
	for _, run := range []func(context.Context) error{c.Run, c.Addresses.Run, served.Run} {
		t.Cleanup(wait.Alongside(t.Context(), func(ctx context.Context) { _ = run(ctx) }))
	}
	return c
}

// request returns a request for a client whose key is made from its name.
func request(name, routes string) api.ClientRequest {
	req := api.ClientRequest{Name: name, Routes: prefixes(routes)}
	copy(req.PublicKey[:], name)
	return req
}

func add(t *testing.T, c *Manager, req api.ClientRequest) api.ClientConfig {
	t.Helper()
	out, err := c.AddClient(t.Context(), req)
	must(t, err)
	return out
}

// held returns the number of allocated addresses, once those without a client are freed.
func held(t *testing.T, c *Manager) int {
	t.Helper()
	c.freeAddresses(t.Context())
	all, err := c.Addresses.Holdings(t.Context())
	must(t, err)
	return len(all)
}

func TestAddClientRefuses(t *testing.T) {
	c := runCatalogue(t)
	add(t, c, request("office", "192.168.1.0/24"))
	must(t, c.Names.Add(t.Context(), []dns.Record{{Name: "db.weave.local", OwnerID: "container", Addr: netip.MustParseAddr("10.32.9.9")}}))
	sameKey, inNetwork := request("office", ""), request("phone", "")
	sameKey.Name, inNetwork.Networks = "phone", []string{"shop"}
	for want, req := range map[string]api.ClientRequest{
		"invalid name":                       request("my phone", ""),
		"there is a client office already":   request("OFFICE", ""),
		"has this public key already":        sameKey,
		"a container or host is called db":   request("db", ""),
		"overlaps 192.168.1.0/24 of the":     request("shop", "192.168.0.0/16"),
		"overlaps 10.32.0.0/12, the address": request("shop", "10.0.0.0/8"),
		api.NoNetwork("shop", nil).Error():   inNetwork,
	} {
		if _, err := c.AddClient(t.Context(), req); err == nil || !strings.Contains(err.Error(), want) || api.KindOf(err) == api.KindFailed {
			t.Errorf("got %v, want a refusal with %q", err, want)
		}
	}
	expect(t, "clients and addresses", []int{len(c.All()), held(t, c)}, "[1 1]")
}

// A client can be cut off without the disk, but none is added.
func TestRequestsWithoutTheDisk(t *testing.T) {
	c := runCatalogue(t)
	add(t, c, request("phone", ""))
	c.Store.Close()
	if err := c.DisableClient(t.Context(), "phone"); err == nil || !strings.Contains(err.Error(), "the change is in force") {
		t.Errorf("got %v, want a change that is not saved", err)
	}
	if _, err := c.AddClient(t.Context(), request("laptop", "")); err == nil {
		t.Error("a client was added")
	}
	if all := c.ListClients(); len(all) != 1 || all[0].State != api.ClientDisabled {
		t.Errorf("got %+v, want one disabled client", all)
	}
}

func TestNameAndAddressFollowTheClient(t *testing.T) {
	c, ctx := runCatalogue(t), t.Context()
	_, err := c.Addresses.Allocate(ctx, "container", netip.Prefix{})
	must(t, err)
	for _, step := range []struct {
		name             string
		do               func() error
		named, addresses int
	}{
		{"add", func() error { _, err := c.AddClient(ctx, request("Phone", "")); return err }, 2, 2}, // a record for each family
		{"disable", func() error { return c.DisableClient(ctx, "PHONE") }, 0, 2},
		{"enable", func() error { return c.EnableClient(ctx, "PHONE", nil) }, 2, 2},
		{"remove", func() error { return c.RemoveClient(ctx, "PHONE") }, 0, 1},
		{"begin to add", func() error {
			c.adding.Store(OwnerID("new"), true)
			_, err := c.allocate(ctx, OwnerID("new"), "new", netip.Prefix{})
			return err
		}, 0, 2},
		{"fail to add", func() error { c.adding.Delete(OwnerID("new")); return nil }, 0, 1},
	} {
		must(t, step.do())
		c.registerNames(ctx)
		if named, addresses := len(c.Names.Lookup("phone")), held(t, c); named != step.named || addresses != step.addresses {
			t.Errorf("%s: got %d records and %d addresses, want %d and %d", step.name, named, addresses, step.named, step.addresses)
		}
	}
}

func TestEnableKeepsOrReplacesTheExpiry(t *testing.T) {
	c, req := runCatalogue(t), request("phone", "")
	req.Lifetime = api.Lifetime(time.Hour)
	add(t, c, req)
	for _, step := range []struct {
		lifetime *api.Lifetime
		left     time.Duration // 0: no expiry
	}{{nil, time.Hour}, {new(api.Lifetime(48 * time.Hour)), 48 * time.Hour}, {new(api.Lifetime(0)), 0}} {
		must(t, c.EnableClient(t.Context(), "phone", step.lifetime))
		if at := c.All()[0].Expires; at.IsZero() != (step.left == 0) || !at.IsZero() && time.Until(at).Round(time.Hour) != step.left {
			t.Errorf("expires at %v, want in %v", at, step.left)
		}
	}
}

func TestAllowedIPs(t *testing.T) {
	c := runCatalogue(t)
	add(t, c, request("office", "192.168.1.0/24"))
	const v4, dual = "10.32.0.9/12", "10.32.0.9/12 fd00::9/64"
	shop, home := clients.Grant{Name: "shop", Subnets: prefixes("10.1.0.0/24 fd01::/64")}, clients.Grant{Name: clients.DefaultNetwork}
	for name, k := range map[string]struct {
		id, addrs   string
		exit        bool
		networks    []clients.Grant
		want, sites string
	}{
		"plain":              {addrs: v4, want: "10.32.0.0/12 192.168.1.0/24", sites: "[192.168.1.0/24]"},
		"the site's router":  {id: c.All()[0].ID, addrs: v4, want: "10.32.0.0/12", sites: "[]"},
		"in another subnet":  {addrs: "10.40.0.9/24", want: "10.40.0.0/24", sites: "[]"},
		"an exit":            {addrs: v4, exit: true, networks: []clients.Grant{home, shop}, want: "0.0.0.0/0 ::/0", sites: "[]"},
		"a separate network": {addrs: v4, networks: []clients.Grant{shop}, want: "10.1.0.0/24", sites: "[]"},
		"both, with IPv6": {
			addrs: dual, networks: []clients.Grant{home, shop},
			want: "10.32.0.0/12 fd00::/64 10.1.0.0/24 fd01::/64 192.168.1.0/24", sites: "[192.168.1.0/24]",
		},
		"a subnet within another": {
			addrs: v4, networks: []clients.Grant{shop, {Name: "wide", Subnets: prefixes("10.1.0.0/16")}}, want: "10.1.0.0/16", sites: "[]",
		},
	} {
		got := c.accessOf(&clients.Client{ID: k.id, Addrs: prefixes(k.addrs), Exit: k.exit, Networks: k.networks, Resolver: netip.MustParseAddr("10.32.0.0")})
		expect(t, name, got.AllowedIPs, "["+k.want+" 10.32.0.0/32]")
		expect(t, name+": sites", got.Sites, k.sites)
	}
}

func TestCommonSecret(t *testing.T) {
	first, second, none := peer.Secret{ID: 1}, peer.Secret{ID: 2}, peer.NoPassword
	for name, c := range map[string]struct {
		own   []peer.Secret
		other []peer.SecretID
		want  peer.SecretID
	}{
		"no password":                   {[]peer.Secret{none}, []peer.SecretID{none.ID}, 0},
		"a tie":                         {[]peer.Secret{first, second}, []peer.SecretID{2, 1}, 1},
		"more hosts accept the second":  {[]peer.Secret{first, second}, []peer.SecretID{2}, 2},
		"more hosts accept no password": {[]peer.Secret{none, first}, []peer.SecretID{none.ID}, 1},
	} {
		catalogue := &Catalogue{Mesh: meshWith(c.own, &peer.PeerView{Secrets: c.other}), Accepted: func() []peer.Secret { return c.own }}
		if got := catalogue.commonSecret(); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestClientsRetireWithTheirPassword(t *testing.T) {
	old, next := peer.Secret{ID: 1, PSK: [32]byte{1}}, peer.Secret{ID: 2, PSK: [32]byte{2}}
	c := runCatalogue(t)
	open := add(t, c, request("open", ""))
	c.Mesh.Sessions.Accept([]peer.Secret{old})
	sealed := add(t, c, request("sealed", ""))
	if len(open.Warnings) != 1 || len(sealed.Warnings) != 0 || open.HostKey == sealed.HostKey {
		t.Errorf("got %+v and %+v, want two host keys and a warning without a password", open, sealed)
	}
	c.Mesh.Sessions.Accept([]peer.Secret{next, old})
	expect(t, "with both passwords", c.Retired(), "[]")
	c.Mesh.Sessions.Accept([]peer.Secret{next})
	expect(t, "with the next", c.Retired(), "[sealed]")
}
