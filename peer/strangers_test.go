package peer

import (
	"strings"
	"testing"
	"time"
)

// A peer that accepts only retired passwords is disconnected after a while, unless it learns the new one in time.
func TestStrangersPart(t *testing.T) {
	cfg := testConfig(1)
	cfg.Secrets = []SecretID{1, 2}
	b := newBench(t, cfg)
	late, never := newRemote(2), newRemote(3)
	late.record.Secrets, never.record.Secrets = []SecretID{1}, []SecretID{1}
	b.join(1, late, "")
	b.join(2, never, "")
	b.run(2 * mismatchGrace)
	b.step(Secrets{IDs: []SecretID{2}})
	b.run(mismatchGrace - time.Second)
	if b.closed(1)+b.closed(2) != "" {
		t.Fatal("cut at once")
	}
	late.record.Secrets = []SecretID{1, 2}
	b.step(Received{Conn: 1, Message: late.publish(1, 3)})
	b.run(5 * time.Second)
	if b.closed(1) != "" || !strings.HasPrefix(b.closed(2), "no password in common") {
		t.Fatalf("closed %q, %q", b.closed(1), b.closed(2))
	}
	if !b.m.mismatchExpired(never.record.Name) || b.m.mismatchExpired(late.record.Name) {
		t.Error("letters of the wrong one are taken")
	}
}
