package netnstests

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// reports runs a command that must succeed, and matches its standard error followed by its standard output.
func reports(t *testing.T, h *lab.Host, pattern string, args ...string) string {
	t.Helper()
	r := h.Weave(args...)
	if r.RC != 0 || !regexp.MustCompile(pattern).MatchString(complaints(r)+r.Stdout) {
		t.Fatalf("want %q; on host%d: %v", pattern, h.Index, r)
	}
	return r.Stdout
}

func restores(t *testing.T, h *lab.Host, backup, pattern string) {
	t.Helper()
	reports(t, h, `(?s)`+pattern+`.*The other hosts overrule`, "restore", backup)
}

func invitationOf(t *testing.T, h *lab.Host, args ...string) string {
	t.Helper()
	return invited(t, h, args...)[2]
}

func joinsAt(t *testing.T, h, inviter *lab.Host, flags ...string) string {
	t.Helper()
	return reports(t, h, `has joined host`, append([]string{"join", invitationOf(t, inviter)}, flags...)...)
}

// consistsOf waits until each of the hosts lists exactly these, all up and without a problem.
func consistsOf(t *testing.T, hosts ...*lab.Host) {
	t.Helper()
	waitMesh(t, hosts...)
	for _, h := range hosts {
		prints(t, `^HOST.*`+strings.Repeat(`\n.* 0`, len(hosts))+`$`, h.Weave, "status", "--all-hosts")
		if h.Bin == "" {
			prints(t, `^host\d +`+h.IP+`:6783 +up +self .*`+strings.Repeat(`\nhost\d +\S+ +up +(direct|kernel) +\S+ms +\d+ +0\.\S+`, len(hosts)-1)+`$`, h.Weave, "hosts")
		}
	}
}

// wipe ends a host's daemon and deletes its state, without a word to the others.
func wipe(t *testing.T, h *lab.Host) {
	t.Helper()
	must(t, h.KillAll())
	run(t, h, "reset", "--force")
}

func TestHostsJoinAndGo(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 4}).Hosts
	onTerminal(t, h[0], "launch", "--nickname=host1").shows(`weave runs on host1\. 'weave invite'`)
	used := invitationOf(t, h[0])
	onTerminal(t, h[0], "invite").shows(`^weave join \w+@`)
	reports(t, h[1], `^host2 has joined host1\.\n$`, "join", used, "--nickname=host2")
	launch(t, h[2], "--dns-ttl=7")
	refused(t, h[2], 1, "this is not an invitation", "join", "host1")
	refused(t, h[2], 1, "this host has not joined\nweave runs as before", "join", used)
	run(t, h[2], "status")
	refused(t, h[2], 3, "'weave join INVITATION' works", "launch", "--join", used)
	joinsAt(t, h[2], h[0])
	outputHas(t, h[2], "status", "TTL: 7", true)
	consistsOf(t, h[:3]...)
	web, _ := attached(t, h[1], "--name=web")
	db, ip := attached(t, h[2], "--name=db")
	pings(t, web, ip, settle)
	onTerminal(t, h[1], "status").shows(`^host2 runs weave .*\n\s+HOST .*\n(host\d .*\n){3}\s+NETWORK .*\nweave +10.32.0.0/12.* 2\s+No problems`)
	onTerminal(t, h[1], "ps").shows(`NAME +NETWORK(?s:.*) weave +\w\w:`)

	refused(t, h[0], 1, "host3 is alive, with 1 container", "remove", "host3")
	refused(t, h[0], 1, "run 'weave leave'", "remove", h[0].IP)
	refused(t, h[0], 1, "no host is called db", "remove", "db")

	wipe(t, h[2])
	if said := joinsAt(t, h[2], h[0], "--nickname=host3"); !strings.Contains(said, "Removing host3") {
		t.Errorf("the replaced host stays: %s", said)
	}
	outputHas(t, h[2], "status", db.Name+" is cut off", true)
	run(t, h[2], "detach", db.Name)
	consistsOf(t, h[:3]...)
	outputHas(t, h[1], "dns-lookup db", ip, false)

	run(t, h[2], "stop") // it must learn later that its only target has left
	refused(t, h[2], 1, "no other host would learn", "leave")
	reports(t, h[0], `^host1 has left`, "leave")
	good(t, h[2].Weave("launch", "--resume"))
	consistsOf(t, h[1:3]...)
	prints(t, "^("+h[1].IP+"|"+h[1].IP6+")$", h[2].Weave, "status", "targets")

	attached(t, h[2], "--name=db")
	must(t, h[2].KillAll())
	good(t, h[1].Weave("restart"))
	joinsAt(t, h[3], h[1], "--nickname=host4") // it never meets host3
	prints(t, `host2 +\S+ +up +(direct|kernel) .*\nhost3 +\S+:6783 +down`, h[3].Weave, "hosts")
	prints(t, `host4 +\S+ +up +(direct|kernel) `, h[1].Weave, "hosts") // until then, its frames travel inside TCP, which is a problem
	onTerminal(t, h[3], "status").shows(`1 problem:\s+- host3: .*'weave remove host3'`)
	reports(t, h[3], `^Removing host3 .*\n.*password rotate`, "remove", "HOST3")
	consistsOf(t, h[1], h[3])
	outputHas(t, h[1], "status ipam", "host3", false)
	good(t, h[2].Weave("launch", "--resume"))
	outputHas(t, h[2], "status", "this host was removed", true)
	refused(t, h[2], 1, "run 'weave leave' first", "join", used)
	run(t, h[2], "stop")
	refused(t, h[2], 1, "was removed", "join", invitationOf(t, h[1])) // it gets no password

	good(t, h[3].Weave("restart"))
	run(t, h[3], "forget", "host2") // the invitation has stored its address
	prints(t, "^$", h[3].Weave, "status", "targets")
	waitMesh(t, h[1], h[3])
	reports(t, h[1], `^Removing host4`, "remove", "--force", "host4")
	consistsOf(t, h[1])
	outputHas(t, h[3], "status", "this host was removed", true)
	reports(t, h[3], `^This host is reset`, "leave")
}

func TestContainersGoWithTheirHost(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	n := newClientNet(t, "root root root root", "--password", "word")
	first := n.Hosts[0]
	n.create(t, "shop", "10.70.0.0/24")
	for _, g := range n.gates[1:] {
		n.start(t, g, "of-"+g.web, "shop")
	}
	outputHas(t, first, "status networks", "host2(1), host3(1), host4(1)", true)
	run(t, n.Hosts[1], "reset")
	warned(t, n.Hosts[2], "cut off 2 containers", "leave")
	must(t, n.Hosts[3].KillAll())
	run(t, first, "remove", "host4")
	outputHas(t, first, "status networks", "(1)", false)
	outputHas(t, first, "status dns", "of-web", false)
	for _, g := range n.gates[1:] {
		bad(t, first.Weave("policy", "test", "web1", g.web, "80"), g.web)
	}
	prints(t, "^"+n.Hosts[1].IP+"$", first.Weave, "status", "targets") // a host that was reset may be launched again
	run(t, first, "forget", "host2")
	consistsOf(t, first)
}

func TestPasswordRotation(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	n := newClientNet(t, "root root root", "--password", "word")
	h := n.Hosts
	laptop := n.connect(t, n.gates[0], "laptop", "--exit")
	old := acceptedBy(t, h[0], 3, 3)[0]
	backup, file := filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "password")
	run(t, h[1], "backup", backup)
	run(t, h[2], "password", "add", "known only here")
	stale := invitationOf(t, h[1], "--for=1h")

	reports(t, h[1], `^These clients keep their files: laptop.*stolen.*\nThe new password is the only one on 3 hosts`, "password", "rotate")
	for _, one := range h {
		if acceptedBy(t, one, 3, 3)[0] == old {
			t.Fatal("the password has not changed")
		}
	}
	n.talks(t, laptop.name, n.gates...)
	refused(t, h[0], 1, "was retired", "password", "add", "word")
	run(t, h[1], "stop")
	restores(t, h[1], backup, "keeps the present one")
	reports(t, h[1], "the given password was retired", append([]string{"launch"}, n.gates[1].flags...)...)
	consistsOf(t, h...)
	acceptedBy(t, h[1], 3, 3)

	run(t, h[2], "stop")
	bad(t, h[2].Weave("join", stale), "invitation")
	refused(t, h[0], 1, "would be locked out: host3", "password", "rotate")
	acceptedBy(t, h[0], 2, 2)
	must(t, os.WriteFile(file, []byte("chosen\n"), 0o600))
	reports(t, h[0], `locked out until .*: host3\n.* on 2 hosts`, "password", "rotate", "--force", "--file", file)
	refused(t, h[1], 1, "accepted already", "password", "add", "chosen")
	reports(t, h[2], "does not accept this host's password.*weave join", "launch", "--resume")
	refused(t, h[2], 1, "host2 may be alive, with another password", "remove", "host2")
	outputHas(t, h[2], "status --all-hosts", "weave remove", false)
	joinsAt(t, h[2], h[0])
	consistsOf(t, h...)
	laptop.tapTo(t, n.gates[2]) // the others have told it the laptop's key
	n.talks(t, laptop.name, n.gates...)

	reports(t, h[0], `(?s)^These clients will need new files: laptop.*\n  weave client add laptop.* --exit > laptop.conf`, "password", "rotate", "--renew-clients")
	n.loses(t, laptop, n.gates[0], time.Second)
	consistsOf(t, h...)
}

// Each of two rotations at once could retire the other's password.
func TestRotationsAtOnce(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := mesh(t, lab.Config{Hosts: 2}, "--password", "word").Hosts
	done := make(chan lab.Result)
	for _, one := range h {
		go func() { done <- one.Weave("password", "rotate") }()
	}
	for range h {
		if r := <-done; r.RC != 0 && !strings.Contains(r.Stderr, "another host is rotating") {
			t.Error(r)
		}
	}
	good(t, h[1].Weave("restart"))
	consistsOf(t, h...)
}

func TestRetiredPasswordIsNotRevivedSilently(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := mesh(t, lab.Config{Hosts: 1}, "--password", "old").Hosts[0]
	backup := filepath.Join(t.TempDir(), "backup")
	run(t, h, "backup", backup)
	run(t, h, "password", "add", "new")
	run(t, h, "password", "retire", "old")
	want := run(t, h, "password", "list")
	restores(t, h, backup, "keeps the present one")
	if got := run(t, h, "password", "list"); got != want {
		t.Errorf("accepts %q, want %q", got, want)
	}
	run(t, h, "stop")
	reports(t, h, "accepts a password again that was retired here", "launch", "--password=old")
	outputHas(t, h, "status", "was retired here", true)
	run(t, h, "password", "add", "old")
	outputHas(t, h, "status", "was retired here", false)
}

// Hosts of the previous release and of this one admit each other, and follow each other's rotations and departures.
func TestMembershipBesidePreviousRelease(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 3}).Hosts
	h[1].Bin = releaseBinary(t, previousRelease)
	launch(t, h[0])
	joinsAt(t, h[1], h[0], "--nickname=host2")
	joinsAt(t, h[2], h[1], "--nickname=host3")
	consistsOf(t, h...)
	for _, leader := range h[:2] {
		reports(t, leader, "^The new password is the only one on 3 hosts", "password", "rotate")
		for _, one := range h {
			acceptedBy(t, one, 3, 3)
		}
	}
	reports(t, h[2], "host3 has left", "leave")
	consistsOf(t, h[:2]...)
	reports(t, h[1], "host2 has left", "leave")
	consistsOf(t, h[0])
}

// Nobody announces a network in the seconds after its host has restarted.
func TestJoinWaitsForNetworks(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 2}).Hosts
	launch(t, h[0])
	(&clientNet{gates: []*gate{{Host: h[0]}}}).create(t, "shop", "10.70.0.0/24")
	good(t, h[0].Weave("restart"))
	joinsAt(t, h[1], h[0])
	if list := run(t, h[1], "status", "networks"); !strings.Contains(list, "shop") {
		t.Errorf("right after the join: %q", list)
	}
}
