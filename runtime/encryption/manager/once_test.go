package manager

import (
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"testing"
	"time"

	"weave.example/weave/internal/util/failure"
	"weave.example/weave/peer/session"
	"weave.example/weave/runtime/encryption"
)

// planningIPsec is a kernel that follows the plans, and fails the test if it gets a key twice.
type planningIPsec struct {
	t      *testing.T
	local  netip.Addr
	states []encryption.IPsecState
	had    map[[encryption.ESPKeyLen]byte]bool
	err    error
}

func (k *planningIPsec) IPsec(port uint16, want []encryption.IPsec) ([]netip.Addr, error) {
	for _, s := range encryption.PlanIPsec(port, want, encryption.IPsecSeen{States: slices.Clone(k.states)}) {
		switch {
		case s.Op == encryption.RemoveState:
			k.states = slices.DeleteFunc(k.states, func(o encryption.IPsecState) bool { return o == s.State })
		case s.Op != encryption.AddState:
		case k.err != nil:
			return []netip.Addr{s.Peer}, k.err
		case k.had[s.Key]:
			k.t.Errorf("%v: the key was installed before", s)
		default:
			k.had[s.Key] = true
			k.states = append(k.states, s.State)
		}
	}
	return nil, nil
}

func (k *planningIPsec) IPsecPeers(uint16) ([]netip.Addr, error) { return nil, nil }
func (k *planningIPsec) SourceTo(netip.Addr) (netip.Addr, error) { return k.local, nil }

// onceRig is a Manager with one peer.
type onceRig struct {
	*Manager
	k     *planningIPsec
	board *failure.Board
	a, b  *encryptionSession
	now   time.Time
}

func newOnceRig(t *testing.T) *onceRig {
	r := &onceRig{k: &planningIPsec{t: t, local: encryptionHere, had: map[[encryption.ESPKeyLen]byte]bool{}}, now: time.Now()}
	board, log := failure.NewBoard(slog.New(slog.DiscardHandler))
	r.board = board
	r.Manager = New(r.k, encryption.IPsecSupport{}, 6784, netip.Addr{}, log)
	r.a, r.b = encryptionHandshake(t)
	r.Learn(r.a.pair, r.now)
	return r
}

func (r *onceRig) wait(d time.Duration) {
	r.now = r.now.Add(d)
	r.Apply(r.now)
}

func (r *onceRig) raise(a netip.Addr) {
	r.Raise(a, encryptedPeer(r.b))
	r.Apply(r.now)
}

// shake makes a handshake that from begins, and returns the keypairs of both ends.
func (r *onceRig) shake(from, to *encryptionSession) (initiator, responder *session.Keypair) {
	r.now = r.now.Add(time.Second / 2)
	first := from.m.Step(r.now, session.Rekey{Key: to.m.PublicKey()})
	answer := to.m.Step(r.now, session.Datagram{Bytes: first.Send[0].Bytes})
	last := from.m.Step(r.now, session.Datagram{Bytes: answer.Send[0].Bytes})
	return last.Install[0].Keypair, answer.Install[0].Keypair
}

func (r *onceRig) rekey() {
	pair, _ := r.shake(r.a, r.b)
	r.Learn(pair, r.now)
	r.Apply(r.now)
}

func TestKeysAreInstalledOnce(t *testing.T) {
	second := netip.MustParseAddr("192.0.2.3")
	for name, c := range map[string]struct {
		at     netip.Addr
		change func(*onceRig)
	}{
		"the path returns": {encryptionThere, func(r *onceRig) {
			r.Lower(encryptionThere, r.now)
			r.wait(time.Second)
		}},
		"a second address":       {second, func(*onceRig) {}},
		"another local address":  {encryptionThere, func(r *onceRig) { r.k.local = second }},
		"the states are flushed": {encryptionThere, func(r *onceRig) { r.k.states = nil }},
	} {
		t.Run(name, func(t *testing.T) {
			r := newOnceRig(t)
			r.raise(encryptionThere)
			if len(r.k.states) != 2 || r.Keyless(encryptionThere, r.now) {
				t.Fatalf("at first: %v", r.k.states)
			}
			c.change(r)
			r.raise(c.at)
			if !r.Keyless(c.at, r.now) {
				t.Error("no handshake is asked for")
			}
			r.Keep([]netip.Addr{c.at}, r.now)
			r.rekey()
			if len(r.k.had) != 4 || r.Keyless(c.at, r.now) {
				t.Errorf("%d keys were installed after another handshake, want 4", len(r.k.had))
			}
		})
	}
}

// The next change does not bring back the states that another program has removed.
func TestFlushedKeysStayAway(t *testing.T) {
	r := newOnceRig(t)
	r.raise(encryptionThere)
	r.k.states = nil
	r.rekey()
	r.wait(time.Minute)
	if len(r.k.states) != 2 {
		t.Errorf("states: %v, want the two new ones", r.k.states)
	}
}

// Of two crossed handshakes, the older one may be confirmed last. The outbound state of the newer one stays.
func TestLateConfirmation(t *testing.T) {
	r := newOnceRig(t)
	r.raise(encryptionThere)
	r.Lower(encryptionThere, r.now)
	r.wait(time.Second)
	r.raise(encryptionThere)
	theirs, ours := r.shake(r.b, r.a)
	r.Learn(ours, r.now)
	r.rekey()
	states := slices.Clone(r.k.states)
	msg, err := theirs.Seal(nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := ours.Open(msg); err != nil {
		t.Fatal(err)
	}
	for range 6 {
		r.wait(time.Second)
		if len(states) != 3 || !slices.Equal(r.k.states, states) {
			t.Fatalf("states: %v, were %v", r.k.states, states)
		}
	}
}

// A refusal is a failure until the kernel has taken a key for the address.
func TestRefusalLasts(t *testing.T) {
	r := newOnceRig(t)
	r.k.err = errors.New("out of memory")
	r.raise(encryptionThere)
	r.Lower(encryptionThere, r.now)
	r.wait(time.Second)
	r.wait(retryAfter + time.Second)
	r.raise(encryptionThere)
	if got := r.board.Texts(); len(got) != 1 {
		t.Errorf("failures before the next try: %q", got)
	}
	r.k.err = nil
	r.rekey()
	if got := r.board.Texts(); len(got) != 0 {
		t.Errorf("failures after it: %q", got)
	}
}
