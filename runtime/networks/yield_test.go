package networks

import (
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"testing"
	"time"
)

// The networks of the members stay as they are, although all of the newcomer's are a day older.
func TestYield(t *testing.T) {
	const member, newcomer = 0, 1
	w := newWorld(t, 2, 1)
	add := func(host int, name, subnet string) Network {
		return create(t, w, host, Create{Network: Network{Name: name, Subnet: netip.MustParsePrefix(subnet)}})
	}
	common := add(member, "common", "10.1.0.0/24")
	w.pass(10 * time.Second)
	w.hosts[newcomer].part = 1
	w.meet()
	w.step(newcomer, Remove{ID: common.ID})
	add(newcomer, "shop", "10.2.0.0/24")
	add(newcomer, "sketch", "10.4.0.0/16")
	add(newcomer, "lan", "10.9.0.0/24")
	twin := add(newcomer, "chat", "10.5.0.0/24")
	add(newcomer, "wiki", "10.6.0.0/24")
	w.now = w.now.Add(24 * time.Hour)
	add(member, "shop", "10.3.0.0/24")
	add(member, "mail", "10.4.0.0/24")
	add(member, "chat", "10.5.0.0/24")
	w.step(member, Locals{List: []Local{{Subnet: netip.MustParsePrefix("10.9.0.0/16"), User: "a route"}}})
	before := w.hosts[member].view

	in := Yield{Theirs: maps.Clone(w.hosts[member].disk)}
	for _, n := range w.hosts[newcomer].view.Networks {
		if before.Objection(&n, netip.MustParsePrefix("10.32.0.0/12")) != "" {
			in.Drop = append(in.Drop, n.ID)
		}
	}
	w.step(newcomer, in)
	w.pass(time.Second) // what it has sent so far is lost
	w.hosts[newcomer].part = 0
	w.meet()
	w.pass(time.Minute)

	after := List(w.agree("after the join"))
	if want := append(before.Networks.Names(), "wiki"); !slices.Equal(after.Names(), want) {
		t.Fatalf("got the networks %v, want %v", after.Names(), want)
	}
	for i, want := range before.Networks {
		if want.Name == "chat" {
			want.Aliases = []string{twin.ID}
			want.Wishes = map[string]string{wishKey(hostName(member), ""): "host0", wishKey(hostName(newcomer), ""): "host1"}
		}
		if got := w.hosts[member].view.Networks[i]; !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}
