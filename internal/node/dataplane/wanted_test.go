package dataplane

import (
	"math/rand/v2"
	"net/netip"
	"reflect"
	"slices"
	"testing"
	"time"
	"unsafe"

	"weave.example/weave/peer"
	"weave.example/weave/peer/session"
	"weave.example/weave/tun/tuntest"
)

// Every reachable peer is wanted, unless it is outdated. In a sparse network, unconnected peers get sessions on demand.
func TestWantedSessions(t *testing.T) {
	m := peer.NewMesh(peer.Config{
		Identity: peer.IdentityFromSeed([32]byte{1}), Name: peer.Name{2, 5: 1}, Incarnation: 1, Port: 6783, Rand: rand.NewPCG(1, 1),
	})
	v := *m.Step(time.Now(), peer.Tick{}).Publish
	name := func(n byte) peer.Name { return peer.Name{2, 0, 0, 0, 0, n} }
	known := func(n byte, addresses ...string) *peer.PeerView {
		return &peer.PeerView{Name: name(n), X25519: [32]byte{n}, Addresses: addresses, Capabilities: peer.CapAES}
	}
	self := known(1)
	v.Self = *self
	v.Peers = []*peer.PeerView{self, known(2, "10.0.0.2:6783"), known(3, "10.0.0.3:6783"), known(4), {Name: name(5), Outdated: true}}
	v.Neighbours = []peer.Neighbour{{
		PeerView: &peer.PeerView{Name: name(2), X25519: [32]byte{2}}, Conn: 7, Candidates: []netip.AddrPort{netip.MustParseAddrPort("10.9.9.9:6783")},
	}}
	for _, sparse := range []bool{false, true} {
		v.Sparse = sparse
		w := DesiredSessions(&v, nil)
		var got []byte
		for _, n := range w.peers {
			got = append(got, n.key[0])
			linked := n.key[0] == 2
			if n.aes == linked || n.distant != (sparse && !linked) || (n.conn == 7) != linked {
				t.Errorf("sparse %v: %+v", sparse, n)
			}
			if linked && n.candidates[0].Addr().String() != "10.9.9.9" {
				t.Errorf("a neighbour's candidates became %v", n.candidates)
			}
			if want := !sparse && n.key[0] == 3; !linked && (len(n.candidates) == 1) != want {
				t.Errorf("sparse %v: candidates of %d are %v", sparse, n.key[0], n.candidates)
			}
		}
		if !slices.Equal(got, []byte{2, 3, 4}) || w.sparse != sparse {
			t.Errorf("sparse %v: sessions with %v", sparse, got)
		}
	}
}

// Any change to a peer makes the desired state differ.
func TestSameDesiredState(t *testing.T) {
	full := func() neighbour {
		return neighbour{secrets: []peer.SecretID{1}, candidates: []netip.AddrPort{netip.MustParseAddrPort("10.0.0.2:6783")}}
	}
	one, two := desiredFor(full()), desiredFor(full())
	if !one.same(&two) {
		t.Error("what is the same is not")
	}
	if other := (desired{sparse: true, peers: one.peers}); one.same(&other) || one.same(&desired{}) {
		t.Error("what is not the same is")
	}
	fields := reflect.TypeFor[neighbour]()
	for i := range fields.NumField() {
		n, before := full(), full()
		field := reflect.NewAt(fields.Field(i).Type, unsafe.Add(unsafe.Pointer(&n), fields.Field(i).Offset)).Elem()
		switch field.Kind() {
		case reflect.Array:
			field.Index(0).SetUint(1)
		case reflect.Bool:
			field.SetBool(true)
		case reflect.Int:
			field.SetInt(1)
		case reflect.String:
			field.SetString("other")
		case reflect.Uint64:
			field.SetUint(1)
		default:
			field.SetZero()
		}
		if before.same(&n) {
			t.Errorf("another %s is no news", fields.Field(i).Name)
		}
	}
}

// An unchanged peer shares its entry with the previous desired state.
func TestDesiredStatesShareWhatIsTheSame(t *testing.T) {
	one := func(n byte) neighbour { return neighbour{uid: 1, key: [32]byte{n}} }
	changed := one(2)
	changed.uid++
	before := desiredFor(one(1), one(2), one(3))
	var w desired
	for _, n := range []neighbour{one(1), changed, one(3), one(4)} {
		w.add(&n, &before)
	}
	if w.peers[0] != before.peers[0] || w.peers[2] != before.peers[2] {
		t.Error("what is the same is there twice")
	}
	if !w.peers[1].same(&changed) || w.peers[1] == &changed || before.peers[1].uid != 1 || w.peers[3].key != one(4).key || len(w.peers) != 4 {
		t.Errorf("changed to %+v, before %+v", w.peers[1], before.peers[1])
	}
}

// The link with a restarted peer is reported to the mesh, even if it is unchanged.
func TestRestartedPeerIsToldOf(t *testing.T) {
	_, queue := tuntest.Pipe(1)
	s := newSide(t, queue)
	defer s.dp.CloseSockets()
	n := neighbour{name: peer.Name{2, 5: 2}, uid: 1, conn: 1, key: session.PublicKey{9}}
	for _, again := range []bool{false, true} {
		if again {
			n.uid++
		}
		s.sessions.Want(desiredFor(n))
		s.sessions.sync(t.Context(), time.Now())
		p := s.sessions.Book.peers[n.key]
		if p == nil || !p.reported.at.IsZero() {
			t.Fatalf("started again %v: %+v", again, p)
		}
		p.reported.at = time.Now()
		s.sessions.sync(t.Context(), time.Now())
		if p.reported.at.IsZero() {
			t.Error("what was told is forgotten without a reason")
		}
	}
}
