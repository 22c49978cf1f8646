package netnstests

import (
	"fmt"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

func TestRmpeerTakesOnlyAddresses(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	rmpeerAndReset(t, "", "--no-dns")
}

func TestRmpeerBesidePreviousRelease(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	rmpeerAndReset(t, releaseBinary(t, previousRelease))
}

// rmpeerAndReset checks that a host stays a member after rmpeer, and not after a reset. bin and flags are for host2, which runs both.
func rmpeerAndReset(t *testing.T, bin string, flags ...string) {
	h := newLab(t, lab.Config{Hosts: 3}).Hosts
	h[1].Bin = bin
	launch(t, h[0], "--password=word")
	launch(t, h[1], append(flags, "--password=word", h[0].IP)...)
	launch(t, h[2], "--password=word", h[0].IP)
	waitMesh(t, h...)
	attached(t, h[2])
	outputHas(t, h[1], "status ipam", "host3", true)
	outputHas(t, h[0], "status ipam", "host3", true)
	run(t, h[2], "stop")
	succeeds(t, h[1].Weave, "rmpeer", "host3")
	outputHas(t, h[0], "status ipam", "host3", false)
	prints(t, `host3 +\S+ +down`, h[0].Weave, "hosts")
	refused(t, h[0], 1, "would be locked out: host3", "password", "rotate")

	for i := range 7 { // as failed rotations leave them
		run(t, h[0], "password", "add", fmt.Sprint("unused", i))
		run(t, h[1], "password", "add", fmt.Sprint("unused", i))
	}
	good(t, h[2].Weave("launch", "--resume"))
	waitMesh(t, h...)
	reports(t, h[0], "the only one on 3 hosts", "password", "rotate")

	run(t, h[2], "stop")
	run(t, h[1], "reset")
	outputHas(t, h[0], "hosts", "host2", false)
	good(t, h[2].Weave("launch", "--resume"))
	outputHas(t, h[2], "hosts", "host2", false)
	run(t, h[0], "stop")
	outputHas(t, h[2], "hosts", "host2", false) // without a neighbour to ask
}

func TestRotationWaitsForGuest(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	needs(t, "nft")
	h := newLab(t, lab.Config{Hosts: 3}).Hosts
	launch(t, h[0])
	joinsAt(t, h[1], h[0], "--nickname=host2")
	old := acceptedBy(t, h[0], 2, 2)[0]
	invitation := invitationOf(t, h[1], h[1].IP)
	const oneConnection = "table inet slow { chain out { type filter hook output priority 0; tcp flags == syn limit rate over 1/hour burst 1 packets drop; }; }"
	good(t, h[2].Run(t.Context(), nil, oneConnection+"\n", "nft", "-f", "-"))
	done := make(chan lab.Result, 2)
	go func() { done <- h[2].Weave("join", invitation, "--nickname=host3") }()
	prints(t, "let in by an invitation", func(...string) lab.Result { return lab.Result{Stdout: h[1].Log()} })
	go func() { done <- h[0].Weave("password", "rotate") }()
	prints(t, "[0-9a-f]{16}", func(args ...string) lab.Result {
		return lab.Result{Stdout: strings.ReplaceAll(h[1].Weave(args...).Stdout, old, "")}
	}, "password", "list")
	good(t, h[2].Run(t.Context(), nil, "", "nft", "delete table inet slow"))
	good(t, <-done)
	good(t, <-done)
	acceptedBy(t, h[2], 3, 3)
}
