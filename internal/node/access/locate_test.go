package access

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	"weave.example/weave/internal/node/wiring"
	"weave.example/weave/runtime/networks"
)

// listed is a Catalogue that never changes.
type listed struct {
	Catalogue
	all networks.List
}

func (c listed) List() networks.List { return c.all }

// exposureIn returns a host without names that knows the containers of this network, and is exposed in some of its networks.
//
//	weave: web@one web@two   front: api   back: api db@one   blog: db@two   #9: lone
func exposureIn(exposedIn ...string) *Proxy {
	p := netip.MustParsePrefix
	all := networks.List{
		{Name: "front", Segment: 1, Subnet: p("10.9.1.0/24"), Subnet6: p("fd09:1::/64"), Internal: true},
		{Name: "back", Segment: 2, Subnet: p("10.9.2.0/24")},
		{Name: "blog", Segment: 3, Subnet: p("10.9.3.0/24")},
		{Name: "torn", Segment: 4, Subnet: p("10.9.4.0/24"), Fault: "torn conflicts with another"},
	}
	d := &directory.Directory{Networks: append(all.Names(), networks.Default)}
	add := func(name, host string, addresses ...string) {
		e := directory.Entry{Kind: api.EndContainer, ID: "id-" + name, Name: name, Peer: host, Nickname: host}
		for _, text := range addresses {
			c := api.Interface{Addresses: []netip.Prefix{p(text)}}
			if home := all.Home(p(text).Addr()); home != nil {
				c.Segment = home.Segment
			} else if name == "lone" {
				c.Segment = 9
			}
			c.Network = all.NameAt(c.Segment, p(text).Addr())
			e.Interfaces = append(e.Interfaces, c)
		}
		d.Entries = append(d.Entries, e)
	}
	add("web", "one", "10.2.0.1/24", "10.32.0.1/12", "fd00::1/64")
	add("web", "two", "fd00::2/64")
	add("api", "one", "10.9.1.1/24", "fd09:1::1/64", "10.9.2.1/24")
	add("db", "one", "10.9.2.2/24")
	add("db", "two", "10.9.3.2/24")
	add("lone", "one", "10.32.0.1/12")
	e := &Exposure{cfg: ExposureConfig{Catalogue: listed{all: all}}}
	var view View
	view.Default.Addresses = []netip.Prefix{p("10.32.0.9/12")}
	for _, name := range exposedIn {
		view.Separate = append(view.Separate, Member{Network: name, Exposed: true})
	}
	e.view.Store(&view)
	l := &Locator{Host: e, Stack: &wiring.KernelStack{}, Catalogue: e.cfg.Catalogue, Directory: func() *directory.Directory { return d }}
	return &Proxy{Programs: &Programs{Locator: l}}
}

// A word leads into one network. The host asks which only if the answer matters.
func TestLookup(t *testing.T) {
	for _, c := range []struct{ word, network, exposed, want string }{
		{"web", "", "", " [10.32.0.1 10.2.0.1]"},
		{"web@two", "", "", " [fd00::2]"},
		{"10.2.0.1@one", "", "", " [10.2.0.1]"},
		{"192.0.2.1", "", "", " [192.0.2.1]"},
		{"10.9.3.77", "", "", "blog [10.9.3.77]"},
		{"api", "", "", "back [10.9.2.1]"},
		{"api", "", "front", "front [10.9.1.1]"},
		{"api.front@one", "", "", "front [10.9.1.1]"},
		{"db", "blog", "", "blog [10.9.3.2]"},
		{"db", "", "back", "back [10.9.2.2]"},
		{"db@two", "", "", "blog [10.9.3.2]"},
		{"nearest.api.front", "", "", "front [10.9.1.1]"},

		{"db", "", "", "db names different containers in the networks back and blog; choose one, as in db.back or with --network back"},
		{"db", "", "back blog", "db names different containers"},
		{"api.blog", "", "", "api is not in the network blog, but in back and front"},
		{"api.weave", "", "", "api is not in the network weave, but in back and front"},
		{"db.back", "blog", "", "db.back is not in the network blog"},
		{"db", "bak", "", `there is no network "bak"; did you mean back?`},
		{"db", "torn", "", "torn conflicts with another"},
		{"lone", "", "", `no container is called "lone"`},
		{"wbe", "", "", `no container is called "wbe"`},
		{"nearest.192.0.2.1", "", "", `no container is called "nearest.192.0.2.1"`},
	} {
		p, err := exposureIn(strings.Fields(c.exposed)...).lookup(api.Destination{Host: c.word, Network: c.network})
		got := fmt.Sprint(p.Name, " ", p.Addrs)
		if err != nil {
			got = err.Error()
		}
		if !strings.HasPrefix(got, c.want) || IsUnknown(err) != strings.HasPrefix(c.want, "no container") {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

// Only the name server answers for a word that could be registered.
func TestLookupName(t *testing.T) {
	for word, want := range map[string]string{
		"id-api": "[10.9.2.1]", "web@one": "[10.32.0.1 10.2.0.1]", "web@two": "[]", "shop/none": "[]",
		"api": api.NoNames, "none@one": `no container is called "none@one"`,
	} {
		addrs, err := exposureIn().lookupName(t.Context(), api.NameRef{Name: word})
		if got := strings.TrimPrefix(fmt.Sprint(err, addrs), "<nil> "); !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %s, want %s", word, got, want)
		}
	}
}

// With --outside, the proxy dials no address of the networks outside.
func TestIsOutside(t *testing.T) {
	for host, want := range map[string]bool{"10.32.9.9": false, "10.9.2.7": false, "::ffff:10.9.1.1": false, "192.0.2.1": true, "example.com": true} {
		if got := exposureIn().isOutside(host); got != want {
			t.Errorf("%s: got %v", host, got)
		}
	}
}
