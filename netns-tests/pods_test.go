package netnstests

import (
	"fmt"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// play starts a pod whose container main answers by HTTP. It is healthy while it has its page.
func (h engineHost) play(t *testing.T, name, labels string, flags ...string) lab.Result {
	t.Helper()
	writeOn(t, h.Machine, "/run/pod.yaml", fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: %s, labels: {%s}}, spec: {restartPolicy: Never,
		containers: [{name: main, image: "localhost/%s", imagePullPolicy: Never}]}}`, name, labels, lab.ImageName))
	return h.client(append([]string{"kube", "play", "/run/pod.yaml"}, flags...)...)
}

// isDenied waits until a container cannot fetch a page, and the policy gives that verdict on its host.
func (h engineHost) isDenied(t *testing.T, from, to string) {
	t.Helper()
	eventually(t, settle, func() error {
		if r := h.weave("policy", "test", from, to, "80"); r.RC != 2 {
			return fmt.Errorf("want a denial: %v", r)
		}
		return nil
	})
	if r := h.in(from)("timeout", "1", "wget", "-qO-", "http://"+to); r.RC == 0 {
		t.Errorf("%s reaches %s: %v", from, to, r)
	}
}

// A pod is one endpoint with the labels, names and health of its members. Podman's service does not run.
func TestPodmanPods(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsDrivers(t)
	ms := machines(t, 2)
	root := engineHost{Machine: ms[0], engine: "podman"}
	user := engineHost{Machine: ms[1], engine: "podman", user: true}
	both := []engineHost{root, user}
	run := func(t *testing.T, h engineHost, format string, args ...any) {
		t.Helper()
		good(t, h.client(append(words("run -d "+format, args...), lab.ImageName)...))
	}
	sidecar := func(h engineHost, flags string) lab.Result {
		return h.client(append(words("run -d %s", flags), lab.ImageName, "sleep", "1000")...)
	}
	set := func(t *testing.T, policy string) {
		t.Helper()
		good(t, root.Policy(policy))
	}
	step := func(name string, try func(*testing.T)) { // each builds on those before
		if !t.Run(name, try) {
			t.FailNow()
		}
	}
	for _, h := range both {
		h.importImage(t)
		h.useInfraImage(t)
		good(t, h.launch("--runtime=podman", root.Host.IP))
	}
	run(t, root, "--name guest --network weave")
	run(t, user, "--name visitor --network weave")

	const sides = "group api label app=api\ngroup logs label app=logs\nallow * -> api\ndeny * -> logs\ndefault allow\n"

	step("labels of kube play", func(t *testing.T) {
		set(t, "group api label app=api\ndeny * -> api\ndefault allow\n")
		good(t, user.play(t, "api", "app: api", "--network", "weave"))
		good(t, root.play(t, "labelled", `app: api, weave: "true"`))
		for _, pod := range []string{"api", "api-main", "labelled"} {
			root.isDenied(t, "guest", pod)
		}
		set(t, "group api label app=api\nallow * -> api\ndefault deny\n")
		root.reaches(t, "guest", "api")
		root.reaches(t, "guest", "api-main")
		user.reaches(t, "visitor", "labelled")
	})
	step("a deny holds", func(t *testing.T) {
		set(t, sides)
		good(t, sidecar(user, "--pod api --name logs -l app=logs"))
		root.isDenied(t, "guest", "api")
		prints(t, "line 3 of the policy allows one of them and line 4 denies", user.weave, "status")
		traces(t, root.weave, "guest api 80", "policy", "share one address")
		good(t, user.client("rm", "-f", "-t", "0", "logs"))
		root.reaches(t, "guest", "api")
		root.resolves(t, "guest", "logs")
		prints(t, "^0$", user.weave, "report", "-f", "{{len .Problems}}")
	})
	step("labels that the events lack", func(t *testing.T) {
		set(t, "group api label app=api\nallow * -> api\ndefault deny\n")
		for name, way := range map[string]string{"annotated": "--annotation weave=true", "plugged": "--network weave"} {
			good(t, user.client(words("--events-backend none run -d --name %s %s -l app=api %s", name, way, lab.ImageName)...))
			root.reaches(t, "guest", name)
		}
		set(t, sides)
	})
	step("members from before the interface", func(t *testing.T) {
		good(t, root.client(words("pod create --name late --network none -l app=api")...))
		good(t, sidecar(root, "--pod late --name early -l app=logs"))
		run(t, root, "--pod late --name joiner -l weave=true")
		user.isDenied(t, "visitor", "joiner")
		user.isDenied(t, "visitor", "early")
	})
	step("restart of weave", func(t *testing.T) {
		good(t, root.weave("stop"))
		bad(t, sidecar(root, "--pod labelled --name unheard -l app=logs"), "weave is not running")
		good(t, root.client(words("pod create --name plain --network none")...))
		run(t, root, "--pod plain --name unattached -l app=logs")
		good(t, root.weave("launch", "--resume"))
		user.isDenied(t, "visitor", "joiner")
		address := good(t, root.weave("attach", good(t, root.client("inspect", "-f", "{{.State.Pid}}", "unattached"))))
		user.isDenied(t, "visitor", address)
		good(t, root.weave("policy", "clear"))
		user.reaches(t, "visitor", "early")
		user.reaches(t, "visitor", address)
	})
	step("health", func(t *testing.T) {
		var addresses []string
		for i, h := range both {
			good(t, h.client(words("pod create --name shop --network weave:ip=10.32.7.%d", i+1)...))
			good(t, h.client("run", "-d", "--pod", "shop", "--name", "front", "--health-cmd", "cat /index.html", "--health-interval", "disable",
				"--health-retries", "1", lab.ImageName))
			good(t, sidecar(h, "--pod shop --name side"))
			succeeds(t, h.client, "healthcheck", "run", "front")
			addresses = append(addresses, fmt.Sprint("10.32.7.", i+1))
		}
		root.resolves(t, "guest", "shop", addresses...)
		good(t, user.in("front")("rm", "/index.html"))
		user.client("healthcheck", "run", "front")
		for _, name := range []string{"shop", "front", "side"} {
			root.resolves(t, "guest", name, addresses[0])
		}
		prints(t, "unhealthy", user.weave, "ps", "--json")
		good(t, user.in("front")("touch", "/index.html"))
		good(t, user.client("healthcheck", "run", "front"))
		root.resolves(t, "guest", "shop", addresses...)
		good(t, root.client("stop", "-t", "0", "front"))
		root.resolves(t, "guest", "shop", addresses[1])
		good(t, root.client("rm", "front"))
		root.resolves(t, "guest", "shop", addresses...)
		good(t, root.client("stop", "-t", "0", "side"))
		root.resolves(t, "guest", "shop", addresses[1])
	})
	step("single", func(t *testing.T) {
		const labels = `weave.single: "true"`
		good(t, user.play(t, "db", labels, "--network", "weave"))
		first := prints(t, `^10\.`, root.weave, "dns-lookup", "db")
		if r := root.play(t, "db", labels, "--network", "weave"); r.RC == 0 || !strings.Contains(r.Stdout+r.Stderr, "host2") {
			t.Errorf("want a refusal that names the first host: %v", r)
		}
		root.resolves(t, "guest", "db", first)
		good(t, user.client(words("pod rm -f -t 0 db")...))
		eventually(t, settle, func() error {
			good(t, root.client(words("pod rm -i -f -t 0 db")...))
			if r := root.play(t, "db", labels, "--network", "weave"); r.RC != 0 {
				return fmt.Errorf("after the removal of the first pod: %v", r)
			}
			return nil
		})
		user.reaches(t, "visitor", "db")
	})
}

// Docker's --network container:NAME shares an endpoint as a pod does. Docker starts such a container without notice, so it is denied from its
// creation to its removal.
func TestDockerSharedNamespace(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "dockerd", "docker", "busybox")
	ms := machines(t, 2)
	h := engineHost{Machine: ms[0], engine: "docker"}
	other := ms[1]
	h.startEngine(t)
	h.importImage(t)
	good(t, h.launch())
	good(t, other.Weave("launch", "--runtime=none", h.Host.IP))
	good(t, h.client(words("run -d --name guest --net weave %s", lab.ImageName)...))
	good(t, h.client(words("run -d --name vpn --net weave -l role=vpn %s sleep 1000", lab.ImageName)...))
	const service = "-l com.docker.compose.project=shop -l com.docker.compose.container-number=1 -l com.docker.compose.service="
	good(t, h.client(words("run -d --name app --net container:vpn -l role=app %sfront %s", service, lab.ImageName)...))
	for criterion, name := range map[string]string{"label role=vpn": "vpn", "label role=app": "app", "name front": "app"} {
		good(t, h.Policy("group open "+criterion+"\nallow * -> open\ndefault deny\n"))
		h.reaches(t, "guest", name)
	}
	good(t, h.Policy("group closed label role=app\ndeny * -> closed\ndefault allow\n"))
	h.isDenied(t, "guest", "vpn")

	guest := prints(t, `^10\.`, h.weave, "dns-lookup", "guest")
	good(t, h.client("rm", "-f", "app"))
	h.resolves(t, "guest", "app")
	const groups = "group vpn label role=vpn\ngroup jobs label role=job\ngroup jobs name named,worker\n"
	job := func(verb, flags string) lab.Result {
		fetch := "timeout 1 wget -qO- http://" + guest + " || echo nothing"
		return h.client(append(words("%s --net container:vpn %s %s sh -c", verb, flags, lab.ImageName), fetch)...)
	}
	isCutOff := func(r lab.Result) {
		t.Helper()
		if good(t, r) != "nothing" {
			t.Errorf("want a timeout of the first connection: %v", r)
		}
	}
	says := func(weave func(...string) lab.Result, want string) {
		t.Helper()
		eventually(t, settle, func() error {
			if r := weave("policy", "test", "vpn", "guest", "80"); r.RC != 2 || !strings.Contains(r.Stderr, want) {
				return fmt.Errorf("want a denial with %q: %v", want, r)
			}
			return nil
		})
	}
	for _, c := range []struct{ flags, rules string }{
		{"-l role=job", "deny jobs -> *\ndefault allow\n"},
		{service + "worker", "allow vpn -> *\ndeny jobs -> *\ndefault deny\n"},
	} {
		good(t, h.Policy(groups+c.rules))
		prints(t, "^hello$", func(...string) lab.Result { return job("run", "--rm") })
		isCutOff(job("run", "--name once "+c.flags))
		says(h.weave, "the container once can start")
		says(other.Weave, "the container once can start")
		prints(t, "the container once can start", h.problems)
		isCutOff(h.client("start", "-a", "once"))
		good(t, h.client("rm", "once"))
		h.reaches(t, "vpn", guest)
	}

	good(t, job("create", "--name unnamed"))
	good(t, h.client("rename", "unnamed", "named"))
	says(h.weave, "the container named can start")
	traces(t, other.Weave, "vpn guest 80", "policy", "remove that container")
	h.in("vpn")("timeout", "1", "nc", guest, "81")
	prints(t, "tcp/81 .*deny jobs", h.weave, "flows", "--denied")
	good(t, h.weave("stop"))
	isCutOff(h.client("start", "-a", "named"))
	good(t, h.client(words("run -d --name app --net container:vpn -l role=app %s", lab.ImageName)...))
	good(t, job("create", "--name unheard -l role=job"))
	good(t, h.client("rm", "named"))
	good(t, h.launch())
	says(h.weave, "the container unheard can start")

	good(t, h.Policy(groups+"group closed label role=app\ndeny * -> closed tcp 81\ndeny jobs -> *\ndefault allow\n"))
	must(t, h.PauseDocker(true))
	good(t, h.weave("stop"))
	good(t, h.launch())
	verdicts := []lab.Result{h.weave("policy", "test", "guest", "vpn", "81"), h.weave("policy", "test", "vpn", "guest", "80")}
	must(t, h.PauseDocker(false))
	for _, r := range verdicts {
		if r.RC != 2 {
			t.Errorf("want a denial before the engine has answered: %v", r)
		}
	}
}
