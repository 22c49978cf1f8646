package netnstests

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/netns-tests/lab"
)

// commandsIn returns the commands that a refused join recommends.
func commandsIn(t *testing.T, r lab.Result) (commands [][]string) {
	t.Helper()
	found := regexp.MustCompile(`join again:\n((?:  .*\n)+)`).FindStringSubmatch(r.Stderr)
	if r.RC == 0 || found == nil {
		t.Fatalf("want a refusal with commands: %v", r)
	}
	for line := range strings.Lines(found[1]) {
		commands = append(commands, strings.Fields(line))
	}
	return commands
}

// A refusal leaves the daemon running and the network without a trace, and its commands lead to a join.
func TestRefusedJoinSaysWhatToRun(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 2}).Hosts
	launch(t, h[0])
	launch(t, h[1])
	attached(t, h[0], "--name=cache")
	attached(t, h[1])
	attached(t, h[1], "--name=cache")
	_, harmless := attached(t, h[1], "--name=wiki")
	stale := invitationOf(t, h[1])
	invitation := invitationOf(t, h[0])
	before, err := h[1].DaemonPID()
	must(t, err)

	r := h[1].Weave("join", invitation)
	bad(t, r, "on host1 has the address 10.32.0.1")
	bad(t, r, "on host1 has the name cache")
	if after, _ := h[1].DaemonPID(); after != before {
		t.Errorf("the refusal has replaced the daemon %d by %d", before, after)
	}
	consistsOf(t, h[0])
	for _, command := range commandsIn(t, r) {
		run(t, h[1], command[1:]...)
	}
	reports(t, h[1], `has joined host1`, "join", invitation)
	consistsOf(t, h...)
	prints(t, "^"+harmless+"$", h[0].Weave, "dns-lookup", "wiki")

	run(t, h[0], "reset")
	refusedInvitation(t, h[0], []string{"join", stale}, "was withdrawn") // it was made for the trial
}

// A join that fails after the host has connected leaves no member behind. The network got its password while it ran, so it admits its
// members without one.
func TestFailedJoinStaysFailed(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	failedJoinStaysFailed(t, "")
}

// The same holds if the members run the previous release.
func TestFailedJoinStaysFailedBesidePreviousRelease(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	failedJoinStaysFailed(t, releaseBinary(t, previousRelease))
}

func failedJoinStaysFailed(t *testing.T, membersBin string) {
	h := newLab(t, lab.Config{Hosts: 3}).Hosts
	members := h[:2]
	inviter := h[0]
	joiner := h[2]
	for _, m := range members {
		m.Bin = membersBin
		launch(t, m, inviter.IP)
	}
	waitMesh(t, members...)
	attached(t, inviter)
	good(t, inviter.Policy(foundersPolicy))
	invitation := invitationOf(t, inviter)
	allPrint(t, members, " 2 of 2 ", "password", "list")
	launch(t, joiner)
	good(t, joiner.Policy("default deny\n"))

	resume, err := h[1].Stall() // the joiner waits for its answer
	must(t, err)
	defer resume()
	j := rootOf(t, joiner).start("exec weave join --force " + invitation)
	outputHas(t, inviter, "status peers", "(host3)", true)
	must(t, j.cmd.Process.Signal(os.Interrupt))
	bad(t, j.wait(), "weave runs as before")
	resume()
	if membersBin == "" {
		consistsOf(t, members...)
	}

	run(t, inviter, "stop")
	good(t, inviter.Weave("launch", "--resume"))
	inviter.Weave("connect", joiner.IP) // it may warn of the refusal
	prints(t, joiner.IP+`:6783 +failed .*password`, inviter.Weave, "status", "connections")
	prints(t, "^default deny$", joiner.Weave, "policy", "show")
	prints(t, "^$", joiner.Weave, "password", "list")

	good(t, joiner.Weave("join", "--force", invitation))
	waitMesh(t, h...)
}

// A join that is interrupted while the host gives way completes, and says so.
func TestJoinInterruptedLate(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 2}).Hosts
	launch(t, h[0])
	launch(t, h[1])
	good(t, h[0].Policy(foundersPolicy))
	good(t, h[1].Policy("default deny\n"))
	j := rootOf(t, h[1]).start("exec weave join " + invitationOf(t, h[0]))
	ctx, cancel := context.WithTimeout(t.Context(), settle)
	defer cancel()
	if !wait.Until(ctx, time.Millisecond, func() bool {
		kept, _ := filepath.Glob(filepath.Join(h[1].StateDir, "policy-before-join-*"))
		return len(kept) > 0
	}) {
		t.Fatal("the policy does not give way")
	}
	_ = j.cmd.Process.Signal(os.Interrupt) // the command may have ended
	if r := j.wait(); !strings.Contains(r.Stdout+r.Stderr, "has joined") {
		t.Errorf("want a join: %v", r)
	}
	consistsOf(t, h...)
	allPrint(t, h, "icmp", "policy", "show")
}

// A host takes the network's range, also where the default one would be refused, and keeps it.
func TestJoinTakesTheRange(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 2}).Hosts
	launch(t, h[0], "--ipalloc-range=10.90.0.0/16")
	_, ip := attached(t, h[0])
	invitation := invitationOf(t, h[0])
	refused(t, h[1], 1, "join with --ipalloc-range 10.90.0.0/16", "join", invitation, "--ipalloc-range=10.90.0.0/17")
	must(t, h[1].AddAddr("eth0", "10.90.7.1/24"), h[1].AddAddr("eth0", "10.33.0.1/24"))
	refused(t, h[1], 1, "overlaps with existing route 10.90.7.0/24", "join", invitation)
	must(t, h[1].DelAddr("eth0", "10.90.7.1/24"))
	reports(t, h[1], `has joined host1`, "join", invitation)
	for _, again := range [][]string{{"launch", "--resume"}, {"launch", h[0].IP}} {
		run(t, h[1], "stop")
		run(t, h[1], again...)
		c, _ := attached(t, h[1])
		pings(t, c, ip, settle)
	}
	consistsOf(t, h...)
}

// The hosts of a trial join one after the other. Neither brings the other, nor the trial's policy.
func TestTrialNetworkJoinsHostByHost(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 3}).Hosts
	launch(t, h[0])
	server, _ := attached(t, h[0], "--name=web")
	launch(t, h[1])
	launch(t, h[2], h[1].IP)
	waitMesh(t, h[1:]...)
	attached(t, h[1], "--name=wiki")
	attached(t, h[2], "--name=web")
	good(t, h[2].Policy("default deny\n"))

	good(t, h[1].Weave("join", "--force", invitationOf(t, h[0])))
	consistsOf(t, h[:2]...)
	pings(t, server, prints(t, ".", h[0].Weave, "dns-lookup", "wiki"), settle)

	invitation := invitationOf(t, h[1])
	r := h[2].Weave("join", invitation)
	bad(t, r, "on host1 has the name web")
	run(t, h[2], commandsIn(t, r)[0][1:]...)
	good(t, h[2].Weave("join", invitation))
	consistsOf(t, h...)
	for _, host := range h {
		prints(t, "^$", host.Weave, "policy", "show")
	}
}

// What was decided on a host under a retired password does not follow it back into the network.
func TestReturnAfterARotation(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	h := mesh(t, lab.Config{Hosts: 2}, "--password=old").Hosts
	attached(t, h[0])
	good(t, h[1].Weave("client", "add", "laptop"))
	outputHas(t, h[0], "client list", "laptop", true)
	run(t, h[1], "stop")
	succeeds(t, h[0].Weave, "password", "rotate", "--force")
	good(t, h[1].Weave("launch", "--resume"))
	good(t, h[1].Weave("client", "add", "thief"))
	good(t, h[1].Policy("default deny\n"))

	reports(t, h[1], "client thief is removed", "join", invitationOf(t, h[0]))
	consistsOf(t, h...)
	allPrint(t, h, "laptop", "client", "list")
	noneMentions(t, h, "thief", "client", "list")
	allPrint(t, h, "^$", "policy", "show")
}

// Newcomers that name each other as well as the network do not take themselves for a network.
func TestNewcomersAtOnce(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 4}).Hosts
	launch(t, h[0])
	_, ip := attached(t, h[0])
	launch(t, h[1], h[0].IP)
	waitMesh(t, h[:2]...)
	var trials []*lab.Container
	for _, host := range h[2:] {
		launch(t, host)
		c, _ := attached(t, host)
		trials = append(trials, c)
		good(t, host.Policy("default allow\n")) // a denial would keep the host out
		run(t, host, "stop")
	}
	var all sync.WaitGroup
	for _, host := range h[2:] {
		all.Go(func() {
			if r := host.Weave("launch", h[2].IP, h[3].IP, h[0].IP); r.RC != 0 || !strings.Contains(r.Stderr, "policy has given way") {
				t.Errorf("host%d has not yielded: %v", host.Index, r)
			}
		})
	}
	all.Wait()
	consistsOf(t, h...)
	allPrint(t, h, "^$", "policy", "show")
	for _, c := range trials {
		pings(t, c, ip, settle)
	}
}

// Two hosts have run one Compose project alone. The newcomer's copy never answers for the network's.
func TestDockerJoinAfterATrial(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "docker-compose")
	const project = `
services:
  cache:
    image: busybox
    command: nc -ll -p 6379 -e echo $WHO
    stop_signal: SIGKILL
networks:
  default: {driver: weave}
`
	file := filepath.Join(t.TempDir(), "compose.yaml")
	must(t, os.WriteFile(file, []byte(project), 0o644))
	hosts := dockers(t, 2)
	production := hosts[0]
	trial := hosts[1]
	for _, m := range hosts {
		good(t, m.Weave("reset"))
	}
	for i, who := range []string{"trial", "production"} { // the trial is older
		m := hosts[1-i]
		must(t, m.Import("docker", "busybox"))
		good(t, m.Weave("launch"))
		good(t, m.RunEnv([]string{"WHO=" + who}, "", "docker-compose", "-p", "shop", "-f", file, "up", "-d"))
		good(t, m.Docker(words("network create -d weave --subnet 10.7%d.0.0/24 blog", i)...))
	}
	invitation := strings.Fields(good(t, production.Weave("invite")))[3]
	r := trial.Weave("join", invitation)
	bad(t, r, "shop-cache-1, in the network shop_default: ")
	bad(t, r, "\n  docker compose -p shop down\n")

	good(t, trial.Weave("join", "--force", invitation))
	prints(t, "shop-cache-1 is cut off", trial.Weave, "status")
	ask := []string{"run", "--rm", "--network", "shop_default", "busybox", "sh", "-c", "for i in 1 2 3 4; do nc cache 6379; done | uniq"}
	if got := good(t, production.Docker(ask...)); got != "production" {
		t.Errorf("the cache answers %q", got)
	}
	good(t, trial.RunEnv(nil, "", "docker-compose", "-p", "shop", "down"))
	prints(t, "^production$", trial.Docker, ask...)
	for _, m := range hosts {
		prints(t, `10\.71\.0\.`, m.Docker, "run", "--rm", "--network", "blog", "busybox", "ip", "addr")
		prints(t, `"Problems": ?\[\]`, m.Weave, "status", "--json")
	}
}
