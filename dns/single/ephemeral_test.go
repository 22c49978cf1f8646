package single

import (
	"strings"
	"testing"
)

func TestEphemeralHostTakesNoService(t *testing.T) {
	w := newWorld(t)
	worker := w.hosts[0]
	worker.ephemeral = true
	w.boot(0)
	w.step(0, Want{Claim: db("a"), Starting: true})
	w.boot(0)
	w.settle()
	if own := worker.shown.Own["a"]; !own.Copy || !strings.Contains(worker.shown.Refusal(own), "without --ephemeral") {
		t.Errorf("after a restart, its claim is %+v", own)
	}
	if disk := w.hosts[1].disk; len(disk) > 0 {
		t.Errorf("another host stores %s", disk)
	}
	w.step(0, Release{ID: "a"})
	if len(worker.disk) > 0 {
		t.Errorf("it keeps %s", worker.disk)
	}
}
