package netnstests

import (
	"io"
	"net/netip"
	"regexp"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// cutsOff runs leave or reset, which must succeed and begin by naming the containers.
func cutsOff(t *testing.T, h engineHost, verb, names string) {
	t.Helper()
	r := h.weave(verb)
	good(t, r)
	if !regexp.MustCompile(`^WARNING: this will cut off \d+ containers?: ` + names + `\. `).MatchString(r.Stderr) {
		t.Errorf("%s does not name %s: %v", verb, names, r)
	}
}

// The namespaces that a reset has cut off are problems until they are attached or detached, also after a reset without a daemon.
func TestResetReportsNamespaces(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	launch(t, h)
	a, _ := attached(t, h)
	warned(t, h, "this will cut off 1 container: "+a.Name, "reset")
	launch(t, h)
	b, _ := attached(t, h)
	run(t, h, "stop")
	run(t, h, "reset", "--force")
	launch(t, h)
	run(t, h, "stop")
	launch(t, h)
	for _, c := range []*lab.Container{a, b} {
		prints(t, "network weave, because this host was reset.* run 'weave attach "+c.Name+"'", h.Weave, interfaceProblems...)
	}
	run(t, h, "attach", a.Name)
	run(t, h, "detach", b.Name)
	prints(t, "^$", h.Weave, interfaceProblems...)
}

const cutOffCompose = `
services:
  cache: {image: ` + lab.ImageName + `, stop_signal: KILL}
networks:
  default: {driver: weavemesh}
`

// After a leave and a new join, Docker's containers are attached again or reported. Their names do not lead to their old addresses.
func TestDockerLeaveAndJoin(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "docker-compose")
	ms := dockers(t, 2)
	h := engineHost{Machine: ms[1], engine: "docker"}
	writeOn(t, h.Machine, "/run/shop/compose.yaml", cutOffCompose)
	compose := func(args string) { good(t, h.Run(words("docker-compose -f /run/shop/compose.yaml %s", args)...)) }
	start := func(args string) {
		good(t, h.client(words("run -d --stop-signal KILL --name %s %s", args, lab.ImageName)...))
	}
	compose("up -d")
	start("db --net weave")
	start("hand")
	good(t, h.weave("attach", "hand"))
	cutsOff(t, h, "leave", "db, hand, shop.cache.1")
	invitation := strings.Fields(good(t, ms[0].Weave("invite")))
	good(t, h.weave("join", invitation[len(invitation)-1]))

	prints(t, `^the container db .*'docker restart db'\nthe container shop.cache.1 .*'docker restart shop.cache.1'$`, h.weave, interfaceProblems...)
	start("asker --net weave")
	h.resolves(t, "asker", "hand", address(t, h.Machine, "hand"))
	h.resolves(t, "asker", "db")
	repairs(t, h, "^the container db ")
	shown(t, h.Machine, "shop/cache")
	compose("down")
	compose("up -d")
	h.resolves(t, "asker", "db", address(t, h.Machine, "db"))
}

// After a reset and a launch, the containers of Podman's plugin and hook are reported, although its service does not run.
func TestPodmanResetAndLaunch(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsDrivers(t)
	eachPodman(t, func(t *testing.T, h engineHost) {
		good(t, h.client(words("network create -d weave shop")...))
		good(t, h.client(words("network create --ignore -d weave weave")...))
		good(t, h.client(words("run -d --name db --network shop --network weave %s", lab.ImageName)...))
		good(t, h.client(words("run -d --name web -l weave.cidr=net:default %s", lab.ImageName)...))
		cutsOff(t, h, "reset", "db, web")
		good(t, h.launch())
		repairs(t, h, `^the container db .* shop, .*\nthe container db .* weave, .*\nthe container web .*'podman restart web'$`)
		h.reaches(t, "web", "db")
	})
}

// When hosts merge, a doubled address of Docker's is reported with names and a command. A ticket and a real address share their number.
func TestDockerConflictsHaveNames(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "dockerd", "docker", "busybox")
	ms := machines(t, 2)
	start := func(m *lab.Machine, args string) {
		good(t, m.Docker(words("run -d --stop-signal KILL --name %s %s", args, lab.ImageName)...))
	}
	for i, m := range ms {
		must(t, m.StartDocker(), m.Import("docker", lab.ImageName, idles))
		good(t, m.Weave("launch", "--name", []string{"02:00:00:00:00:01", "02:00:00:00:00:02"}[i]))
		good(t, m.Docker(words("network create -d weavemesh --ipam-driver weavemesh --subnet 10.9.1.0/24 shop")...))
		start(m, []string{"db", "web"}[i]+" --net shop")
	}
	start(ms[0], "lone --net shop --ip 10.9.1.7")
	ticket := func() netip.Prefix {
		reply, err := clientOf(ms[0].Path("/run/weave/weave-api.sock")).Get("http://weave/ip")
		must(t, err)
		defer reply.Body.Close()
		text, err := io.ReadAll(reply.Body)
		must(t, err)
		found := regexp.MustCompile(`(?s)10\.9\.1\.7/24#.*?"([\d.]+/12)"`).FindSubmatch(text)
		if found == nil {
			t.Fatalf("no ticket in %s", text)
		}
		return netip.MustParsePrefix(string(found[1]))
	}
	first := ticket()
	start(ms[1], "real")
	good(t, ms[1].Weave("attach", first.String(), "real"))
	good(t, ms[1].Weave("connect", ms[0].Host.IP))
	prints(t, `twice:\n +10\.9\.1\.129 is used by db and by web on \S+: run 'docker restart web' on .*$`, ms[0].Weave, "ipam", "check")
	if out := good(t, ms[1].Weave("ipam", "check", "--repair")); !strings.Contains(out, "cannot replace 10.9.1.129 of web: run 'docker restart web' here") {
		t.Errorf("the repair says:\n%s", out)
	}
	good(t, ms[1].Docker("restart", "web"))
	for _, m := range ms {
		prints(t, `No disagreement`, m.Weave, "ipam", "check")
	}
	if ticket() != first || address(t, ms[1], "real") != first.Addr().String() {
		t.Errorf("%s is not both a ticket and an address", first)
	}
	bad(t, ms[1].Docker(words("run --net shop --ip 10.9.1.7 %s true", lab.ImageName)...), "of the network: lone on ")
}

// In a forced join the newcomer's Compose project yields. It comes back in the network of the same name.
func TestDockerProjectYields(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "dockerd", "docker", "busybox", "docker-compose")
	ms := machines(t, 2)
	compose := func(m *lab.Machine, args string) {
		good(t, m.Run(words("docker-compose -f /run/shop/compose.yaml %s", args)...))
	}
	for _, m := range ms {
		must(t, m.StartDocker(), m.Import("docker", lab.ImageName, idles))
		good(t, m.Weave("launch"))
		writeOn(t, m, "/run/shop/compose.yaml", cutOffCompose)
		compose(m, "up -d")
	}
	kept := address(t, ms[0], "shop/cache")
	shown(t, ms[1], "shop/cache")
	invitation := strings.Fields(good(t, ms[0].Weave("invite")))
	good(t, ms[1].Weave("join", "--force", invitation[len(invitation)-1]))
	prints(t, `^the container shop.cache.1 is cut off .*; run 'docker compose -p shop down'; [^']* share their names [^']*$`, ms[1].Weave, interfaceProblems...)
	good(t, ms[1].Run(words("docker-compose -p shop down")...))
	compose(ms[1], "up -d")
	prints(t, "^$", ms[1].Weave, interfaceProblems...)
	if address(t, ms[1], "shop/cache") == kept || address(t, ms[0], "shop/cache") != kept {
		t.Errorf("%s has not stayed with the network's container", kept)
	}
	compose(ms[1], "exec -T cache ping -c1 -w10 "+kept)
}

// occupiedNetwork launches a host that uses the address 10.32.0.4, and returns an invitation.
func occupiedNetwork(t *testing.T, m *lab.Machine) string {
	t.Helper()
	good(t, m.Weave("launch"))
	good(t, m.Weave("expose", "10.32.0.4/12"))
	invitation := strings.Fields(good(t, m.Weave("invite")))
	return invitation[len(invitation)-1]
}

const replaceFixed = "remove fixed, and create it again with another address"

// The advice for a container of Podman's plugin names Podman and heeds a fixed address, although Podman's service does not run.
func TestPodmanConflictAdvice(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsDrivers(t)
	needs(t, "podman", "runc", "busybox", "newuidmap", "slirp4netns")
	for _, who := range []string{"user", "root"} {
		t.Run(who, func(t *testing.T) {
			ms := machines(t, 2)
			invitation := occupiedNetwork(t, ms[0])
			h := engineHost{Machine: ms[1], engine: "podman", user: who == "user"}
			h.importImage(t)
			good(t, h.launch())
			good(t, h.weave("setup-podman"))
			good(t, h.client(words("network create --ignore -d weave weave")...))
			good(t, h.client(words("run -d --stop-signal KILL --name fixed --network weave --ip 10.32.0.4 %s", lab.ImageName)...))
			bad(t, h.weave("join", invitation), "podman stop fixed")
			good(t, h.weave("join", "--force", invitation))
			prints(t, replaceFixed, h.weave, interfaceProblems...)
			good(t, h.client("stop", "fixed"))
			prints(t, "^$", h.weave, interfaceProblems...)
		})
	}
}

// A container that is starting during a join is reported by its name. A restart is advised only while its fixed address is free.
func TestDockerStartsDuringJoin(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "dockerd", "docker", "busybox")
	ms := machines(t, 2)
	invitation := occupiedNetwork(t, ms[0])
	m := ms[1]
	must(t, m.StartDocker(), m.Import("docker", lab.ImageName, idles))
	gate := newJoinGate(t, m)
	good(t, m.Weave("launch", "--plugin-mesh-socket", gatedSocket))
	good(t, m.Docker(words("create --stop-signal KILL --name fixed --net weave --ip 10.32.0.4 %s", lab.ImageName)...))
	gate.restart(t, "fixed", func() {
		r := m.Weave("join", "--force", invitation)
		if !strings.Contains(good(t, r)+r.Stderr, "its engine is still starting it") {
			t.Errorf("the join does not report the start: %v", r)
		}
	})
	prints(t, "^the container fixed is cut off .*"+replaceFixed+".*$", m.Weave, interfaceProblems...)
	good(t, m.Docker("rm", "-f", "fixed"))
	good(t, m.Docker(words("run -d --stop-signal KILL --name fixed --net weave --ip 10.32.0.5 %s", lab.ImageName)...))
	prints(t, "^$", m.Weave, interfaceProblems...)

	good(t, m.Weave("leave"))
	again := strings.Fields(good(t, ms[0].Weave("invite")))
	good(t, m.Weave("launch", "--plugin-mesh-socket", gatedSocket, "--join", again[len(again)-1]))
	prints(t, "'docker restart fixed'$", m.Weave, interfaceProblems...)
	good(t, ms[0].Weave("expose", "10.32.0.5/12"))
	prints(t, replaceFixed, m.Weave, interfaceProblems...)
}
