package policies

import (
	"context"
	"log/slog"
	"net/netip"
	"strconv"
	"testing"
	"time"

	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/peer"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/policy"
)

type noEndpoints struct{}

func (noEndpoints) Endpoints() []policy.Endpoint       { return nil }
func (noEndpoints) Endpoint(id string) policy.Endpoint { return policy.Endpoint{ID: id} }
func (noEndpoints) Stopped(string) []filter.Container  { return nil }
func (noEndpoints) Count() int                         { return 0 }
func (noEndpoints) Recorded(string) []filter.Claim     { return nil }

func (noEndpoints) Attachments(string) []runtime.Attachment                        { return nil }
func (noEndpoints) Fence(context.Context, runtime.Attachment, runtime.Fence) error { return nil }

// userLoop returns a loop without root or a mesh, which has received some policies.
func userLoop(texts ...string) *Enforcer {
	name := peer.Name{2, 0, 0, 0, 0, 1}
	l := &Enforcer{
		Config: Config{
			Name: name, Data: &datapath.Dataplane{Started: time.Now()}, Table: members.New(func() *networks.View { return &networks.View{} }),
			Ends: noEndpoints{}, Policed: func(bool) {},
		},
		core:      policy.New(policy.Config{Name: name, Incarnation: 1, Rand: cluster.NewRand()}),
		log:       slog.New(slog.DiscardHandler),
		user:      policyUser{counts: filter.NewCounts()},
		fences:    newFences(),
		uncovered: map[string][]netip.Addr{},
	}
	for _, text := range texts {
		l.core.Step(time.Now(), policy.Set{Text: text})
		l.applyDocument()
	}
	return l
}

// passes reports whether the data plane passes a datagram to an address.
func passes(l *Enforcer, to netip.Addr) bool {
	e := &kernelEnd{mac: []byte{2, 0, 0, 0, 0, 9}}
	frame := udpFrame(e, e, "192.0.2.1", to.String(), 40000, 80)
	return l.Data.Permits(0, frame, len(frame))
}

func TestUncoveredAddresses(t *testing.T) {
	const rules = "default allow\n"
	addr := func(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, 1, byte(i >> 8), byte(i)}) }
	wide := policy.Endpoint{ID: "wide"}
	for i := range policy.MaxAddrs + 1 {
		wide.Addrs = append(wide.Addrs, addr(i))
	}
	var crowd []policy.Endpoint
	for i := range policy.MaxEndpoints + 1 {
		crowd = append(crowd, policy.Endpoint{ID: strconv.Itoa(i), Addrs: []netip.Addr{addr(i)}})
	}
	for limit, list := range map[int][]policy.Endpoint{policy.MaxAddrs: {wide}, policy.MaxEndpoints: crowd} {
		l := userLoop(rules)
		l.feed(time.Now(), policy.Own{Endpoints: list})
		if passes(l, addr(limit)) || !passes(l, addr(limit-1)) {
			t.Errorf("limit %d: want only the address beyond it closed", limit)
		}
		if l.checkInForce(list[len(list)-1]) == nil || !l.Show().Closed {
			t.Errorf("limit %d: the endpoint beyond it counts as covered", limit)
		}
		l.feed(time.Now(), policy.Own{})
		if !passes(l, addr(limit)) || l.trouble() != "" {
			t.Errorf("limit %d: the address stays closed without its endpoint", limit)
		}
	}
	for _, l := range []*Enforcer{userLoop(), userLoop(filter.Audited(rules))} {
		l.feed(time.Now(), policy.Own{Endpoints: []policy.Endpoint{wide}})
		if !passes(l, addr(policy.MaxAddrs)) || l.trouble() != "" {
			t.Error("an address is closed although nothing is denied")
		}
	}
}

func TestUnreadablePolicy(t *testing.T) {
	const before = "deny * -> 10.0.0.2\ndefault allow\n"
	const later = "throttle * -> *\ndefault allow\n"
	for name, c := range map[string]struct {
		texts                   []string
		first, second, attaches bool
	}{
		"after a policy": {texts: []string{before, later, later + "\n"}, first: true},
		"the first":      {texts: []string{later}},
		"after a clear":  {texts: []string{before, "", later}},
		"after an audit": {texts: []string{filter.Audited(before), later}},
		"an audit":       {texts: []string{before, filter.Audited(later)}, first: true, second: true, attaches: true},
		"undone":         {texts: []string{later, before}, first: true, attaches: true},
	} {
		l := userLoop(c.texts...)
		first := passes(l, netip.MustParseAddr("10.0.0.1"))
		second := passes(l, netip.MustParseAddr("10.0.0.2"))
		attaches := !l.denies() || l.checkInForce(policy.Endpoint{}) == nil
		if first != c.first || second != c.second || attaches != c.attaches {
			t.Errorf("%s: passes %t and %t, attaches %t; want %+v", name, first, second, attaches, c)
		}
	}
}
