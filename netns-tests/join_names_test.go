package netnstests

import (
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// The names that a newcomer gives up do not come back: not with its new address, a restart of its daemon, or that of a stopped container.
func TestYieldedNamesStayAway(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 2}).Hosts
	launch(t, h[0])
	launch(t, h[1])
	want := map[string]string{}
	for _, name := range []string{"gate", "auth", "api"} {
		_, want[name] = attached(t, h[0], "--name="+name)
	}
	run(t, h[1], "expose", "-h", "gate.weave.local")
	good(t, h[1].Weave("service", "import", "auth", h[1].IP+":6783"))
	prints(t, ".", h[1].Weave, "dns-lookup", "auth")
	start := func(id string) {
		c, err := h[1].NewContainer()
		must(t, err)
		joins(t, h[1], map[string]any{"Container": id, "Interface": "eth0", "Namespace": c.Path(), "Name": "api", "Wait": settle, "Owner": "netavark"})
	}
	const old = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
	start(old)
	leaves(t, h[1], old, "eth0")

	good(t, h[1].Weave("join", invitationOf(t, h[0])))
	good(t, h[1].Weave("restart"))
	waitMesh(t, h...)
	start(old)
	prints(t, "api is from before this host joined", h[1].Weave, "status")
	for name, address := range want {
		prints(t, onlyText(address), h[1].Weave, "dns-lookup", name)
	}
	leaves(t, h[1], old, "eth0")
	start("f" + old[1:])
	prints(t, `^\S+\n\S+$`, h[0].Weave, "dns-lookup", "api")
	consistsOf(t, h...)
}

// Docker starts the containers of a trial again, whether they ran at the join or not. The network's name never leads to them.
func TestDockerTrialGetsNoNames(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	hosts := dockers(t, 2)
	production := hosts[0]
	trial := hosts[1]
	for _, m := range hosts {
		good(t, m.Weave("reset"))
	}
	for _, m := range hosts {
		must(t, m.Import("docker", "busybox"))
		good(t, m.Weave("launch"))
		for _, name := range []string{"api", "auth"} {
			good(t, m.Docker(words("run -d --name %s --network weave --stop-signal KILL busybox sleep 1000", name)...))
		}
	}
	good(t, trial.Docker("stop", "auth"))
	good(t, trial.Weave("join", "--force", strings.Fields(good(t, production.Weave("invite")))[3]))
	good(t, trial.Weave("restart"))
	for _, name := range []string{"api", "auth"} {
		good(t, trial.Docker("restart", name))
		prints(t, name+" is from before this host joined", trial.Weave, "status")
		prints(t, onlyText(addressIn(t, production, "weave", name)), trial.Weave, "dns-lookup", name)
	}
}
