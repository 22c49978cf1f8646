package filter

import (
	"net/netip"
	"slices"
	"testing"
)

// A stopped container brings the denials that it would bring if it ran, and nothing else.
func TestStoppedContainers(t *testing.T) {
	const groups = "group web label role=web\ngroup logs label role=logs\ngroup shop label app=shop\ngroup side name sidecar\ngroup db name db\n"
	web := netip.MustParseAddr("10.32.0.1")
	db := netip.MustParseAddr("10.32.0.2")
	for _, c := range []struct {
		rules           string
		out, in         Action // for tcp 80 from web, and to it
		named, disputed bool
	}{
		{"default allow", Allow, Allow, false, false},
		{"allow logs -> db\nallow db -> side\ndefault deny", Deny, Deny, false, false},
		{"allow web -> db\ndefault deny", Allow, Deny, false, false},
		{"deny logs -> db\ndefault allow", Deny, Allow, true, false},
		{"deny * -> side\ndefault allow", Allow, Deny, true, false},
		{"deny shop -> db\ndefault allow", Deny, Allow, false, false},
		{"allow web -> db\ndeny logs -> db\ndefault deny", Deny, Deny, true, true},
		{"allow web -> db tcp 80\ndeny logs -> db udp\ndefault deny", Allow, Deny, true, false},
		{"allow shop -> db\ndeny logs -> *\ndefault deny", Allow, Deny, true, false},
		{"allow web -> db\ndeny shop -> db\ndefault allow", Allow, Allow, false, false},
	} {
		doc, err := Parse(groups + c.rules)
		if err != nil {
			t.Fatal(err)
		}
		m := NewMembers(doc)
		m.Put(Endpoint{ID: "db", Names: []string{"db"}, Addrs: []netip.Addr{db}})
		e := Endpoint{ID: "web", Names: []string{"web"}, Labels: map[string]string{"app": "shop", "role": "web"}, Addrs: []netip.Addr{web}}
		e.Stopped = []Container{
			{Names: []string{"idle"}},
			{Names: []string{"sidecar"}, Labels: map[string]string{"app": "shop", "role": "logs"}},
		}
		m.Put(e)
		out := m.Decide(web, db, protoTCP, 80).Action
		in := m.Decide(db, web, protoTCP, 80).Action
		named := slices.ContainsFunc(m.Stopped()["web"], func(d Dispute) bool { return d.Stopped == "sidecar" })
		disputed := m.Disputes()["web"].Stopped == "sidecar"
		if out != c.out || in != c.in || named != c.named || disputed != c.disputed {
			t.Errorf("%q: %v out, %v in, named: %v, disputed: %v; want %+v", c.rules, out, in, named, disputed, c)
		}
		e.Stopped = nil
		m.Put(e)
		if len(m.Stopped())+len(m.Disputes()) > 0 {
			t.Errorf("%q: a denial outlasts its container", c.rules)
		}
	}
}

// A stopped container does not settle the dispute of two that run.
func TestStoppedContainerLiftsNoDenial(t *testing.T) {
	doc, err := Parse("group web label web\ngroup logs label logs\nallow web -> *\ndeny logs -> *\ndefault allow")
	if err != nil {
		t.Fatal(err)
	}
	m := NewMembers(doc)
	pod := netip.MustParseAddr("10.32.0.1")
	m.Put(Endpoint{
		ID: "pod", Addrs: []netip.Addr{pod},
		Containers: []Container{{Labels: map[string]string{"web": ""}}, {Labels: map[string]string{"logs": ""}}},
		Stopped:    []Container{{Labels: map[string]string{"web": "", "logs": ""}}},
	})
	if got := m.Decide(pod, pod.Next(), protoTCP, 80); got.Action != Deny {
		t.Errorf("got %+v, want a denial", got)
	}
}
