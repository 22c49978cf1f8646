package directory

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"weave.example/weave/internal/api"
)

func at(texts ...string) (list []netip.Prefix) {
	for _, text := range texts {
		list = append(list, netip.MustParsePrefix(text))
	}
	return list
}

func survey() api.Survey {
	const web, db = "abcdef0123", "0123456789"
	return api.Survey{
		Catalogue: api.Catalogue{
			Domain:   "weave.local",
			Networks: []api.SurveyNetwork{{Name: "weave"}, {Name: "shop_back", Segment: 1}, {Name: "v1.0", Segment: 2}},
			Clients:  []api.ClientStatus{{Name: "phone", Addresses: []netip.Addr{netip.MustParseAddr("10.32.0.9")}}},
		},
		Hosts: []api.Host{{
			Name: "02:00:00:00:00:0a", NickName: "a", Addresses: at("10.32.0.100/12"),
			Names: []api.HostedName{
				{Name: "shop.weave.local", Owner: web},
				{Name: "db.weave.local", Owner: web},
				{Name: "mail.eu.weave.local", Owner: web},
				{Name: "shop.eu.weave.local", Owner: db},
				{Name: "db.weave.local", Owner: db},
				{Name: "gate.weave.local", Owner: api.HostOwner},
			},
			Containers: []api.Interface{
				{ID: web, Name: "web", Network: "weave", MAC: "1", Addresses: at("10.32.0.1/12")},
				{ID: web, Name: "web", Network: "v1.0", Segment: 2, MAC: "2", Addresses: at("10.1.0.1/24", "fd00::1/64")},
				{ID: db, Name: "shop-db-1", Service: "shop/db", Network: "shop_back", Segment: 1, Addresses: at("10.2.0.1/24")},
			},
		}, {
			Name: "02:00:00:00:00:0b", NickName: "anna@b:6783",
			Containers: []api.Interface{{ID: "2", Name: "web", Network: "weave"}, {ID: "3", Name: "db"}, {ID: "4", Name: "me@a"}, {ID: "5", Name: "dns-1.kube-system"}, {ID: "6", Name: "x.weave"}},
		}},
	}
}

func TestFind(t *testing.T) {
	d := FromSurvey(survey())
	for word, want := range map[string]string{
		"web@a":                 "web@a 2",
		"web@02:00:00:00:00:0B": "web@anna@b:6783 1",
		"web@b":                 "web@anna@b:6783 1",
		"web@anna@b:6783":       "web@anna@b:6783 1",
		"10.1.0.1":              "web@a 1",
		"[fd00::1]@a":           "web@a 1",
		"SHOP":                  "web@a 2",
		"shop.weave.local.":     "web@a 2",
		"shop.eu":               "shop-db-1@a 1",
		"mail":                  "web@a 2",
		"abcdef":                "web@a 2",
		"web.v1.0":              "web@a 1",
		"web.weave@a":           "web@a 1",
		"db":                    "db@anna@b:6783 1",
		"db.shop_back":          "shop-db-1@a 1",
		"DB.Shop_Back@a":        "shop-db-1@a 1",
		"shop/db":               "shop-db-1@a 1",
		"shop/db.shop_back@a":   "shop-db-1@a 1",
		"Shop-DB-1":             "shop-db-1@a 1",
		"kube-system/dns-1":     "dns-1.kube-system@anna@b:6783 1",
		"me@a":                  "me@a@anna@b:6783 1",
		"x.weave":               "x.weave@anna@b:6783 1",
		"Phone":                 "phone 1",
		"10.32.0.9":             "phone 1",
		"a":                     "a 1",
		"gate":                  "a 1",

		"web":           `"web" names 2 containers; choose one of them, or give an address: web@a, web@anna@b:6783`,
		"web.shop_back": "web is not in the network shop_back, but in v1.0 and weave",
		"abc":           `no container is called "abc"; 'weave ps --all-hosts' lists them`,
		"weave:":        `no container is called "weave:"; 'weave ps --all-hosts' lists them`,
		"":              `no container is called ""; 'weave ps --all-hosts' lists them`,
		"web@c":         `no container is called "web@c", and no host "c"; 'weave ps --all-hosts' lists them`,
		"shop@b":        `no container is called "shop@b"; 'weave ps --all-hosts' lists them`,
	} {
		ref := d.Parse(word)
		found, _ := d.Find(ref)
		e, err := d.One(ref, found)
		got := fmt.Sprint(e, " ", len(e.Interfaces))
		if err != nil {
			got = err.Error()
		}
		if got != want || err != nil && api.KindOf(err) != api.KindInvalid {
			t.Errorf("%q: got %q, want %q", word, got, want)
		}
	}
}

// A name that is no container's keeps a container from being found by the start of its ID.
func TestOtherNames(t *testing.T) {
	s := survey()
	s.Hosts[1].Names = []api.HostedName{{Name: "abcdef.weave.local", Owner: api.Extern}}
	if d := FromSurvey(s); len(d.Containers(d.Parse("abcdef"))) > 0 {
		t.Error("the name of a machine outside the network means a container")
	}
}

func TestSelect(t *testing.T) {
	s := survey()
	s.Hosts = append(s.Hosts, api.Host{Silent: "c runs an earlier release"})
	got, unknown := Select(s, []string{"10.32.0.1", "nosuch"})
	if list := got.Hosts[0].Containers; len(list) != 1 || list[0].MAC != "1" || len(got.Hosts) != 3 || len(got.Hosts[1].Containers) > 0 || len(s.Hosts[0].Containers) != 3 {
		t.Errorf("got %+v", got.Hosts)
	}
	if fmt.Sprint(unknown) != `[no container is called "nosuch" on the hosts that answer: c runs an earlier release]` {
		t.Errorf("unknown: %v", unknown)
	}
}

// No word is lost by splitting it, and Find accepts every result.
func FuzzParse(f *testing.F) {
	for _, word := range []string{"shop/db.shop_back@a", "[fd00::1]@anna@b:6783", "@.@", ".weave@a"} {
		f.Add(word)
	}
	d := FromSurvey(survey())
	f.Fuzz(func(t *testing.T, word string) {
		ref := d.Parse(word)
		d.Find(ref)
		whole := ref.Name
		if ref.Network != "" {
			whole += "." + ref.Network
		}
		if ref.Host != "" {
			whole += "@" + ref.Host
		}
		if !strings.EqualFold(whole, word) {
			t.Errorf("%q is %+v", word, ref)
		}
	})
}
