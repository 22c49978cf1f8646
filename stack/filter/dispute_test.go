package filter

import (
	"net/netip"
	"testing"
)

// An endpoint is in the groups of all its containers. Where the rules for them disagree, the deny holds in either order.
func TestContainersOfOneEndpoint(t *testing.T) {
	const groups = "group web label role=web\ngroup logs label role=logs\ngroup shop label app=shop\ngroup db name db\ngroup side name sidecar\n" +
		"group both label role=logs,tier=front\n"
	pod := netip.MustParseAddr("10.32.0.1")
	db := netip.MustParseAddr("10.32.0.2")
	for _, c := range []struct {
		rules    string
		out, in  Action // for tcp 80 from the pod, and to it
		disputed bool
	}{
		{"allow web -> db\ndefault deny", Allow, Deny, false},
		{"allow logs -> db\nallow db -> side\ndefault deny", Allow, Allow, false},
		{"allow both -> db\ndeny * -> *\ndefault deny", Allow, Deny, false},
		{"deny logs -> db\nallow web -> db\ndefault allow", Deny, Allow, false},
		{"allow web -> db\ndeny logs -> db\ndefault allow", Deny, Allow, true},
		{"allow web -> db\ndeny side -> *\ndefault allow", Deny, Allow, true},
		{"allow db -> web\ndeny * -> logs tcp 70-90\ndefault allow", Allow, Deny, true},
		{"allow db -> web tcp 80\ndeny * -> logs tcp 81\ndeny * -> logs udp\ndefault deny", Deny, Allow, false},
		{"allow web -> db\ndeny * -> logs\ndefault deny", Allow, Deny, false},
		{"allow web -> db\ndeny * -> db\ndefault allow", Allow, Allow, false},
		{"allow web -> db\ndeny shop -> db\ndefault allow", Allow, Allow, false},
		{"allow web -> db\ndeny web,logs -> db\ndefault allow", Allow, Allow, false},
		{"allow shop -> db\ndeny logs -> db\ndefault allow", Allow, Allow, false},
	} {
		doc, err := Parse(groups + c.rules)
		if err != nil {
			t.Fatal(err)
		}
		m := NewMembers(doc)
		m.Put(Endpoint{ID: "db", Names: []string{"db"}, Addrs: []netip.Addr{db}})
		front := map[string]string{"app": "shop", "role": "web", "tier": "front"}
		m.Put(Endpoint{ID: "pod", Names: []string{"front", "sidecar"}, Labels: front, Addrs: []netip.Addr{pod}, Containers: []Container{
			{Names: []string{"front"}, Labels: front}, {Names: []string{"sidecar"}, Labels: map[string]string{"app": "shop", "role": "logs"}},
		}})
		out := m.Decide(pod, db, protoTCP, 80).Action
		in := m.Decide(db, pod, protoTCP, 80).Action
		if _, disputed := m.Disputes()["pod"]; out != c.out || in != c.in || disputed != c.disputed {
			t.Errorf("%q: %v out, %v in, disputed: %v; want %v, %v, %v", c.rules, out, in, disputed, c.out, c.in, c.disputed)
		}
		_, overOut := m.DisputeOver(pod, db, protoTCP, 80)
		_, overIn := m.DisputeOver(db, pod, protoTCP, 80)
		_, overOther := m.DisputeOver(pod, db.Next(), protoTCP, 80)
		if overOut != (c.disputed && out == Deny) || overIn != (c.disputed && in == Deny) || overOther {
			t.Errorf("%q: the dispute explains the flow out: %v, in: %v, to another address: %v", c.rules, overOut, overIn, overOther)
		}
		m.Remove("pod")
		if len(m.Disputes()) > 0 {
			t.Errorf("%q: the dispute outlasts its endpoint", c.rules)
		}
	}
}

// What a pod is allowed does not lift the denial of a member. What it is denied, a member may be allowed first.
func TestLabelsOfAPod(t *testing.T) {
	pod := netip.MustParseAddr("10.32.0.1")
	for rules, want := range map[string]Action{"allow api -> *\ndeny web -> *": Deny, "allow web -> *\ndeny api -> *": Allow} {
		doc, err := Parse("group api label app=api\ngroup web label role=web\ndefault deny\n" + rules)
		if err != nil {
			t.Fatal(err)
		}
		m := NewMembers(doc)
		m.Put(Endpoint{ID: "pod", Addrs: []netip.Addr{pod}, Containers: []Container{
			{Labels: map[string]string{"app": "api"}, Pod: true}, {Labels: map[string]string{"role": "web"}},
		}})
		if got := m.Decide(pod, pod.Next(), protoTCP, 80).Action; got != want {
			t.Errorf("%q: got %v, want %v", rules, got, want)
		}
	}
}

// A container whose labels are unknown may have any value for a key that another has.
func TestUnknownContainerOfAnEndpoint(t *testing.T) {
	doc, err := Parse("group logs label role=logs\ndeny logs -> *\ndefault allow")
	if err != nil {
		t.Fatal(err)
	}
	m := NewMembers(doc)
	pod := netip.MustParseAddr("10.32.0.1")
	web := map[string]string{"role": "web"}
	m.Put(Endpoint{ID: "pod", Labels: Doubted(web, UnknownLabels), Addrs: []netip.Addr{pod}, Containers: []Container{
		{Labels: web}, {Labels: Doubted(nil, UnknownLabels)},
	}})
	if got := m.Decide(pod, pod.Next(), protoTCP, 80); got.Action != Deny {
		t.Errorf("got %+v, want a denial", got)
	}
}

// A name matches the containers that Compose has made for that service, even if they lack it as an alias.
func TestNameOfComposeService(t *testing.T) {
	const compose = "com.docker.compose."
	a := netip.MustParseAddr("10.32.0.1")
	for _, name := range []string{"backup", "back*"} {
		doc, err := Parse("group backup name " + name + "\ndeny backup -> *\ndefault allow")
		if err != nil {
			t.Fatal(err)
		}
		for mark, want := range map[string]Action{"container-number": Deny, "oneoff": Deny, "version": Allow} {
			one := Container{Names: []string{"shop-1"}, Labels: map[string]string{compose + "service": "backup", compose + mark: "1"}}
			for role, e := range map[string]Endpoint{
				"alone": {Names: one.Names, Labels: one.Labels}, "member": {Containers: []Container{{}, one}}, "stopped": {Stopped: []Container{one}},
			} {
				e.Addrs = []netip.Addr{a}
				m := NewMembers(doc)
				m.Put(e)
				if got := m.Decide(a, a.Next(), protoTCP, 80).Action; got != want {
					t.Errorf("name %s, %s with the label %s: got %v, want %v", name, role, mark, got, want)
				}
			}
		}
	}
}
