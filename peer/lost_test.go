package peer

import (
	"testing"
	"time"

	"weave.example/weave/peer/wire"
)

// dialsUnanswered lets time pass while every dial of addr fails, and returns their number.
func (b *bench) dialsUnanswered(addr string, d time.Duration) int {
	before := b.dialled(addr)
	for end := b.now.Add(d); b.now.Before(end); b.run(time.Second) {
		b.step(DialFailed{Address: addr, Reason: "i/o timeout"})
	}
	return b.dialled(addr) - before
}

func TestLostPeerIsSought(t *testing.T) {
	r := newRemote(2)
	addr := r.addr().String()
	for _, tc := range []struct {
		name   string
		reason string
		then   func(*bench) // a dial is under way
		sought bool
	}{
		{"vanished", "timeout", func(*bench) {}, true},
		{"stopped", wire.ShuttingDown, func(*bench) {}, false},
		{"forgotten", "timeout", func(b *bench) { b.step(Forget{Targets: []string{"192.0.2.2"}}) }, false},
		{"expelled", "timeout", func(b *bench) { b.step(Expel{Peer: r.record.Name.String()}) }, false},
		{"a week later", "timeout", func(b *bench) { b.now = b.now.Add(lostFor) }, false},
		{"another password", "timeout", func(b *bench) { b.step(DialFailed{Address: addr, Reason: "no", Cause: CauseWrongPassword}) }, false},
		{"refuses us", "timeout", func(b *bench) {
			b.up(2, r, addr)
			b.step(Received{Conn: 2, Message: goodbye("no")})
		}, false},
		{"another host", "timeout", func(b *bench) {
			b.step(ConnUp{Conn: 2, Dialled: addr, Remote: r.addr(), Static: newRemote(3).id.X25519Public()})
			if b.closed(2) != textOtherHost || b.fx.Send[0].Message.GetHello() != nil {
				b.t.Errorf("closed as %q after sending %v", b.closed(2), b.fx.Send)
			}
		}, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			b := newBench(t, testConfig(1))
			b.join(1, r, "")
			b.step(ConnDown{Conn: 1, Reason: tc.reason})
			b.dialsUnanswered(addr, 10*time.Minute)
			b.run(2 * retrySoon)
			if len(b.view.Connections) != 0 {
				t.Errorf("status shows %+v", b.view.Connections)
			}
			tc.then(b)
			if n := b.dialsUnanswered(addr, time.Minute); (n > 0) != tc.sought {
				t.Errorf("dialled %d times in a minute", n)
			}
			if listed := b.view.Lost[r.record.Name] == addr; listed != tc.sought {
				t.Errorf("the view lists %v as lost", b.view.Lost)
			}
		})
	}
}
