package dataplane

import (
	"net/netip"
	"testing"
	"time"

	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/peer"
	"weave.example/weave/peer/session"
	"weave.example/weave/runtime"
)

// Reports are updated in place. Those of removed peers disappear, a copy that was read does not change, and an update without changes
// allocates nothing.
func TestPathReportsInPlace(t *testing.T) {
	l := &SessionLoop{Book: NewPeerBook(), Fast: &Fastdp{}}
	l.secrets.Store(&[]peer.Secret{})
	if l.Reports.Read() != nil {
		t.Fatal("reports before the first")
	}
	names := []peer.Name{{2, 0, 0, 0, 0, 1}, {2, 0, 0, 0, 0, 2}, {2, 0, 0, 0, 0, 3}}
	for i, n := range names {
		key := session.PublicKey{byte(i + 1)}
		r := &datapath.Remote{Name: n, Key: key}
		p := &peerState{Remote: r}
		candidate := peer.Candidate{Kind: peer.CandidateDirect, Addr: netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}), 6783)}
		p.paths.Offer([]peer.Candidate{candidate})
		p.paths.Proven(time.Unix(1, 0), candidate)
		p.Path.Store(datapath.NewPath(candidate.Addr, 1500))
		l.Book.peers[key], l.Book.names[n] = p, r
	}
	l.show(time.Unix(9, 0))
	before := l.Reports.Read()
	if len(before) != 3 || before[names[1]].Kind != peer.CandidateDirect {
		t.Fatalf("%+v", before)
	}
	if n := testing.AllocsPerRun(100, func() { l.show(time.Unix(9, 0)) }); n > 0 {
		t.Errorf("%v allocations where nothing changed", n)
	}
	l.Book.peers[session.PublicKey{1}].gone = time.Unix(2, 0)
	delete(l.Book.peers, session.PublicKey{2})
	delete(l.Book.names, names[1])
	l.show(time.Unix(9, 0))
	if got := l.Reports.Read(); len(got) != 1 || got[names[2]].Kind != peer.CandidateDirect {
		t.Errorf("%+v", got)
	}
	if len(before) != 3 {
		t.Error("a copy that was read has changed")
	}
}

// A new peer's silence is reported only after it has had time to answer.
func TestSilenceOfANewPeer(t *testing.T) {
	p := &peerState{Remote: &datapath.Remote{}, added: time.Unix(100, 0)}
	p.paths.Offer([]peer.Candidate{{Kind: peer.CandidateDirect, Addr: netip.MustParseAddrPort("192.0.2.1:6783")}})
	for after, want := range map[time.Duration]string{
		0: "", firstAnswers - 1: "", firstAnswers: "no answer by UDP at 1 address", time.Hour: "no answer by UDP at 1 address",
	} {
		if got := p.report(p.added.Add(after)).why; got != want {
			t.Errorf("after %v: %q, want %q", after, got, want)
		}
	}
}

// A host that chose IPv6 sends most frames by IPv4 if its peer chose that.
func TestKernelTrafficOfBothVersions(t *testing.T) {
	v4, v6, other := netip.MustParseAddr("192.0.2.2"), netip.MustParseAddr("2001:db8::2"), netip.MustParseAddr("192.0.2.3")
	metered := map[netip.Addr]runtime.Traffic{v4: {Sent: 1000, Received: 200}, v6: {Sent: 30, Received: 4}, other: {Sent: 7, Received: 7}}
	for _, froms := range [][]netip.Addr{{v6, v4}, {v4}} {
		r := pathReport{Kernel: v6, froms: froms}
		if got, want := r.KernelTraffic(metered), (runtime.Traffic{Sent: 1030, Received: 204}); got != want {
			t.Errorf("from %v: got %+v, want %+v", froms, got, want)
		}
	}
}

func TestFadedLossIsZero(t *testing.T) {
	for loss, want := range map[float64]float64{1.81e-12: 0, 0.0625: 6.25} {
		if got := (pathReport{loss: loss}).Show(peer.Name{}, nil).Loss; got != want {
			t.Errorf("a share of %g shows as %g %%, want %g", loss, got, want)
		}
	}
}
