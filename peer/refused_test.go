package peer

import (
	"testing"
	"time"
)

// A target that refuses our password is redialled often, as a correction is likely, and at once when our passwords change.
func TestRefusedPassword(t *testing.T) {
	b := newBench(t, testConfig(1))
	const addr = "seed:6783"
	b.step(Connect{Targets: []string{"seed"}})
	for range 20 {
		b.step(DialFailed{Address: addr, Reason: "password mismatch", Cause: CauseWrongPassword})
		c := b.conn(addr)
		if wait := c.Retry.Sub(b.now); c.Cause != CauseWrongPassword || wait >= refusedMax*3/2 {
			t.Fatalf("%+v: tried again after %s", c, wait)
		}
		b.run(2 * refusedMax)
	}
	reported := 0
	for _, e := range b.all.Events {
		if e.Text == "our password is refused" {
			reported++
		}
	}
	if reported != 1 {
		t.Errorf("logged %d times", reported)
	}

	b.step(DialFailed{Address: addr, Reason: "password mismatch", Cause: CauseWrongPassword})
	before := b.dialled(addr)
	b.step(Secrets{IDs: []SecretID{1}})
	if b.dialled(addr) != before+1 {
		t.Error("a new password is not tried at once")
	}
	b.step(DialFailed{Address: addr, Reason: "connection refused"})
	if c := b.conn(addr); c.Cause != "" {
		t.Errorf("%+v is no refusal of a password", c)
	}
	b.step(Secrets{IDs: []SecretID{1, 2}})
	if b.dialled(addr) != before+1 {
		t.Error("a password does not help with what does not answer")
	}
	b.run(time.Minute)
}
