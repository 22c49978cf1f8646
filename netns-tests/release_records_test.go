package netnstests

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// recordWith copies a running daemon's state file into testdata, as soon as it has a key with each of the prefixes.
func recordWith(t *testing.T, from, release, name string, prefixes ...string) {
	t.Helper()
	eventually(t, settle, func() error {
		recordState(t, from, release, name)
		keys := stateKeys(t, filepath.Join("testdata/release", release, name))
		for _, prefix := range prefixes {
			if !slices.ContainsFunc(keys, func(key string) bool { return strings.HasPrefix(key, prefix) }) {
				return fmt.Errorf("%s has no key with %q: %q", name, prefix, keys)
			}
		}
		return nil
	})
}

// stateFileOf returns the path of a host's state file.
func stateFileOf(h *lab.Host) string { return filepath.Join(h.StateDir, "weave.db") }

// restoredHost returns a new host with a recorded state file, and the path of the recording.
func restoredHost(t *testing.T, release, name string) (h *lab.Host, file string) {
	t.Helper()
	h = newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	restoreState(t, release, name, stateFileOf(h))
	return h, filepath.Join("testdata/release", release, name)
}

// lenderRecords lists the prefixes of the keys that recordLoans gives the first host.
var lenderRecords = []string{"ipam/account/", "ipam/role/", "ipam/sightings", "policy/reserved/", "pins"}

// recordLoans records the states of a lasting host and of an ephemeral one, which borrows its addresses. Each has a label that reserves
// an address, and a container in the network shop. It then records the first host after all others have left.
func recordLoans(t *testing.T, release string) {
	t.Helper()
	h := newLab(t, lab.Config{Hosts: 3}).Hosts
	lender := h[0]
	borrower := h[1]
	opensShop(t, lender, "172.18.0.0/16", "--password=first", "--trusted-subnets=10.99.0.0/24")
	learnsShop(t, borrower, "--password=first", "--ephemeral", "--ephemeral-timeout=1h", "--discovery=weave", "--allow-unenforced-policy", lender.IP)
	web := newLabelled(t, lender, "", "web", "")
	newLabelled(t, lender, "", "proxy", web.address)
	newLabelled(t, lender, "shop", "till", "")
	newLabelled(t, borrower, "", "runner", "10.32.0.101")
	newLabelled(t, borrower, "shop", "buyer", "")
	run(t, lender, "expose")
	good(t, lender.Weave("service", "export", "--proxy-protocol", "8080", web.address+":80"))
	learnsShop(t, h[2], "--password=first", lender.IP) // it could extend the loans, so the lender notes when it was reachable
	attached(t, h[2])
	recordWith(t, stateFileOf(lender), release, "lender.db", slices.Concat(lenderRecords, []string{"policy/given", "occupants/", "uses/"})...)
	recordWith(t, stateFileOf(borrower), release, "borrower.db", "ipam/borrowed/", "ipam/leases")
	recordState(t, filepath.Join(borrower.StateDir, "weave.options"), release, "borrower.options")

	good(t, h[2].Weave("leave"))
	good(t, borrower.Weave("leave"))
	recordWith(t, stateFileOf(lender), release, "alone.db", "mesh/had-peer")
}

// An earlier release's loans of addresses, reservations by labels and exports with the PROXY protocol last.
func TestLoansOfEarlierRelease(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	forFixtures(t, loansOf, previousRelease)
}

func loansOf(t *testing.T, release string) {
	if *record {
		recordLoans(t, release)
		return
	}
	h, file := restoredHost(t, release, "lender.db")
	good(t, h.Weave("launch", "--resume", "--trusted-subnets=10.99.0.0/24"))
	prints(t, `"ProxyProtocol": true`, h.Weave, "service", "list", "--json")
	bad(t, h.Weave("expose", "10.32.0.101/12"), "reserved by the label")
	keptRecords(t, h, file, lenderRecords...)

	h, file = restoredHost(t, release, "borrower.db")
	restoreState(t, release, "borrower.options", filepath.Join(h.StateDir, "weave.options"))
	good(t, h.Weave("launch", "--resume"))
	prints(t, `"Ephemeral": true`, h.Weave, "hosts", "--json")
	keptRecords(t, h, file, "ipam/role/")

	h, file = restoredHost(t, release, "alone.db")
	good(t, h.Weave("launch", "--resume"))
	keptRecords(t, h, file, "mesh/had-peer")
}

// recordJoins records the states of a host with a past: during a join, after that has failed, after one in which it has given up a network
// and a name, after a reset, and after a restore.
func recordJoins(t *testing.T, release string) {
	t.Helper()
	h := newLab(t, lab.Config{Hosts: 3}).Hosts
	inviter := h[0]
	joiner := h[2]
	opensShop(t, inviter, "10.9.0.0/24", "--password=first", "--ipalloc-range=10.48.0.0/12")
	learnsShop(t, h[1], "--password=first", "--ipalloc-range=10.48.0.0/12", inviter.IP)
	newLabelled(t, inviter, "", "web", "")
	newLabelled(t, inviter, "shop", "till", "")
	opensShop(t, joiner, "10.8.0.0/24")
	newLabelled(t, joiner, "", "web", "")
	newLabelled(t, joiner, "shop", "draft", "")
	run(t, joiner, "expose", "--network=shop")
	invitation := invitationOf(t, inviter)

	resume, err := h[1].Stall() // the joiner waits for its answer
	must(t, err)
	defer resume()
	j := rootOf(t, joiner).start("exec weave join --force " + invitation)
	outputHas(t, inviter, "status peers", "(host3)", true)
	recordWith(t, stateFileOf(joiner), release, "joining.db", "unjoin")
	must(t, j.cmd.Process.Signal(os.Interrupt))
	bad(t, j.wait(), "weave runs as before")
	resume()
	recordWith(t, stateFileOf(joiner), release, "shunning.db", "joined/shunned")

	good(t, joiner.Weave("join", "--force", invitation))
	recordWith(t, stateFileOf(joiner), release, "joined.db", "joined/range", "abandoned/network/", "withdrawn/", "dns/barred")

	backup := filepath.Join(t.TempDir(), "backup")
	good(t, inviter.Weave("backup", backup))
	good(t, inviter.Weave("reset", "--force"))
	good(t, inviter.Weave("launch"))
	recordWith(t, stateFileOf(inviter), release, "reset.db", "reset/read", "withdrawn/")

	good(t, inviter.Weave("reset", "--force"))
	good(t, inviter.Weave("restore", backup))
	good(t, inviter.Weave("launch", "--resume", "--ipalloc-range=10.48.0.0/12"))
	recordWith(t, stateFileOf(inviter), release, "restored.db", "joined/restored")
}

// What an earlier release has taken or given up in a join lasts, and so does its distrust after a restore. An unfinished join is undone.
func TestJoinsOfEarlierRelease(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	forFixtures(t, joinsOf, previousRelease)
}

func joinsOf(t *testing.T, release string) {
	if *record {
		recordJoins(t, release)
		return
	}
	for _, c := range []struct {
		name   string
		flags  []string
		status string
		kinds  []string
	}{
		{name: "joining.db", status: "Range: 10.32.0.0/12"},
		{name: "shunning.db", status: "Range: 10.32.0.0/12", kinds: []string{"joined/shunned"}},
		{name: "joined.db", status: "Range: 10.48.0.0/12", kinds: []string{"joined/range", "dns/barred"}},
		{name: "reset.db", status: "Range: 10.32.0.0/12", kinds: []string{"reset/read"}},
		{name: "restored.db", flags: []string{"--ipalloc-range=10.48.0.0/12"}, status: "Encryption: enabled", kinds: []string{"joined/restored"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			h, file := restoredHost(t, release, c.name)
			good(t, h.Weave(append([]string{"launch", "--resume"}, c.flags...)...))
			prints(t, c.status, h.Weave, "status")
			keptRecords(t, h, file, c.kinds...)
		})
	}
}
