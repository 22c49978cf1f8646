package netnstests

import (
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// interfaceProblems are the arguments that print the problems of containers without a working interface.
var interfaceProblems = []string{"report", "-f", `{{range .Problems}}{{if eq .Kind "interface"}}{{println .Text}}{{end}}{{end}}`}

// repairs waits for problems that match want, runs the engine's commands that they give, and waits for their end.
func repairs(t *testing.T, h engineHost, want string) {
	t.Helper()
	problems := prints(t, want, h.weave, interfaceProblems...)
	for _, command := range regexp.MustCompile("run '"+h.engine+" ([^']+)'").FindAllStringSubmatch(problems, -1) {
		good(t, h.client(strings.Fields(command[1])...))
	}
	prints(t, "^$", h.weave, interfaceProblems...)
}

// A joinGate passes dockerd's calls to the driver, and holds back one Join on request.
type joinGate struct {
	*lab.Machine
	armed, reached, open chan struct{}
}

// gatedSocket is where the driver behind a joinGate listens.
const gatedSocket = "/run/gated/weavemesh.sock"

func newJoinGate(t *testing.T, m *lab.Machine) joinGate {
	g := joinGate{m, make(chan struct{}, 1), make(chan struct{}, 1), make(chan struct{}, 1)}
	must(t, os.MkdirAll(m.Path("/run/docker/plugins"), 0o755))
	l, err := net.Listen("unix", m.Path("/run/docker/plugins/weavemesh.sock"))
	must(t, err)
	driver := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: "driver"})
	driver.Transport = clientOf(m.Path(gatedSocket)).Transport
	srv := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/NetworkDriver.Join" && len(g.armed) > 0 {
			g.reached <- <-g.armed
			<-g.open
		}
		driver.ServeHTTP(w, r)
	})}
	go func() { _ = srv.Serve(l) }()
	t.Cleanup(func() { _ = srv.Close() })
	return g
}

// restart restarts a container, and calls meanwhile between its CreateEndpoint and its Join.
func (g joinGate) restart(t *testing.T, name string, meanwhile func()) {
	t.Helper()
	g.armed <- struct{}{}
	result := make(chan lab.Result, 1)
	go func() { result <- g.Docker("restart", name) }()
	select {
	case r := <-result:
		t.Fatalf("dockerd has not called Join: %v", r)
	case <-g.reached:
	}
	meanwhile()
	g.open <- struct{}{}
	good(t, <-result)
}

// A container keeps its network and stays under the policy, whatever happens between CreateEndpoint and Join.
func TestDockerJoinNeverFails(t *testing.T) {
	area.In(t, area.Docker, area.Older)
	t.Parallel()
	needs(t, "dockerd", "docker", "busybox")
	m := machines(t, 1)[0]
	must(t, m.StartDocker(), m.Import("docker", lab.ImageName, idles))
	gate := newJoinGate(t, m)
	launch := func() { good(t, m.Weave("launch", "--plugin-mesh-socket", gatedSocket)) }
	stop := func() { good(t, m.Weave("stop")) }
	launch()
	good(t, m.Docker(words("network create -d weavemesh front")...))
	writeOn(t, m, "/run/policy", "group guests label guest=yes\ngroup vaults label vault=yes\ndeny guests -> vaults\ndefault allow\n")
	good(t, m.Weave("policy", "set", "/run/policy"))
	for _, network := range []string{"weave", "front"} {
		for _, role := range []string{"web", "vault", "guest"} {
			good(t, m.Docker(words("run -d --stop-signal KILL --name %s-%s --net %[2]s --label %[1]s=yes %[3]s", role, network, lab.ImageName)...))
		}
		guest := "guest-" + network
		works := func() {
			t.Helper()
			findsByName(t, m, guest, addressIn(t, m, network, "web-"+network))
			if r := m.Inside(guest, "ping", "-c1", "-W1", addressIn(t, m, network, "vault-"+network)); r.RC == 0 {
				t.Errorf("the policy does not hold: %v", r)
			}
		}
		complete := func() {
			t.Helper()
			prints(t, `224\.0\.0\.0/4 dev ethwe0`, m.Docker, "exec", guest, "ip", "route")
			findsByName(t, m, "web-"+network, guest+".weave.local")
			if network == "weave" {
				prints(t, "inet6 fd", m.Docker, "exec", guest, "ip", "addr")
			}
			works()
		}

		gate.restart(t, guest, stop) // the stand-in answers
		works()
		launch()
		complete()

		gate.restart(t, guest, func() { // the next daemon answers
			stop()
			launch()
		})
		complete()
	}

	// The next daemon frees the address of an endpoint that has ended without any daemon seeing it in a container.
	gate.restart(t, "guest-weave", stop)
	had := addressIn(t, m, "weave", "guest-weave")
	good(t, m.Docker("stop", "guest-weave"))
	launch()
	good(t, m.Docker("run", "--rm", "--net", "weave", "--ip", had, lab.ImageName, "true"))

	gate.restart(t, "guest-weave", func() {
		good(t, m.Run("ip", "link", "del", regexp.MustCompile(`vethwecl\w+`).FindString(good(t, m.Run("ip", "link")))))
	})
	if routes := good(t, m.Docker("exec", "guest-weave", "ip", "route")); routes != "" {
		t.Errorf("a container without its interface has the routes %s", routes)
	}
	repairs(t, engineHost{Machine: m, engine: "docker"}, "^the container guest-weave has no interface in its network weave.*$")
	findsByName(t, m, "guest-weave", "web-weave.weave.local")
}

// dockerd does not fail after Join because of weave's routes or its MTU.
func TestDockerSucceedsAfterJoin(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m := dockers(t, 1)[0]
	good(t, m.Docker(words("network create --subnet 192.168.7.0/24 local")...))
	good(t, m.Docker(words("network create -d weavemesh --ipv6 --subnet 10.8.0.0/24 --subnet fd00:9::/64 dual")...))
	good(t, m.Weave(words("client add office --route 192.168.0.0/16")...))
	good(t, m.Docker(words("create --stop-signal KILL --name web --net weave --net local --net dual %s", lab.ImageName)...))
	for range 4 { // Docker adds the interfaces in a random order
		good(t, m.Docker("restart", "web"))
		prints(t, `192\.168\.0\.0/16 via`, m.Docker, "exec", "web", "ip", "route")
	}

	good(t, m.Weave("stop"))
	good(t, m.Weave("launch", "--mtu", "1200"))
	bad(t, m.Docker("restart", "web"), "larger --mtu")
	prints(t, "^3$", m.Docker, "inspect", "-f", "{{len .NetworkSettings.Networks}}", "web")
}

// Containers that run without their networks are problems, whose commands repair them. Leaving on purpose is no problem.
func TestDockerCutOff(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m := dockers(t, 1)[0]
	h := engineHost{Machine: m, engine: "docker"}
	good(t, m.Docker(words("network create -d weavemesh front")...))
	for _, flags := range []string{
		"forgotten --net front --network-alias db", "left --net weave", "down --net weave", "deleted --net front", "flushed --net none --label weave=true",
	} {
		good(t, m.Docker(words("run -d --stop-signal KILL --cap-add NET_ADMIN --name %s %s", flags, lab.ImageName)...))
	}
	shown(t, m, "flushed")
	good(t, m.Docker(words("network disconnect weave left")...))
	good(t, m.Docker("stop", "forgotten"))
	good(t, m.Docker(words("network disconnect front forgotten")...)) // as Docker 29 does after a failed start
	good(t, m.Weave("stop"))
	good(t, m.Docker("restart", "forgotten", "left"))
	good(t, m.Weave("launch"))
	prints(t, "forgotten", m.Weave, interfaceProblems...)
	traces(t, m.Weave, "deleted forgotten", "not-attached", "--alias db front forgotten'")
	repairs(t, h, "^the container forgotten runs without its network front.*$")
	findsByName(t, m, "deleted", "db")

	bad(t, m.Docker("network", "connect", "--ip", addressIn(t, m, "weave", "down"), "weave", "forgotten"), "in use")
	repairs(t, h, "^the container forgotten runs without its network weave, which Docker could not connect.*$")

	good(t, m.Docker(words("exec down ip link set ethwe0 down")...))
	good(t, m.Docker(words("exec deleted ip link del ethwe0")...))
	good(t, m.Docker(words("exec flushed ip addr flush dev ethwe")...))
	good(t, m.Docker(words("run -d --name mistyped --net none -e WEAVE_CIDR=10.2.1 %s", lab.ImageName)...))
	prints(t, `mistyped runs without the default network: .*10\.2\.1.*create it again`, m.Weave, interfaceProblems...)
	good(t, m.Docker("rm", "-f", "mistyped"))
	repairs(t, h, "^.* deleted is cut off from the network front.*\n.* down is cut off.*\n.* flushed is cut off.*$")
	findsByName(t, m, "deleted", "db")
	findsByName(t, m, "down", "flushed")
}

func TestPodmanCutOff(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsDrivers(t)
	eachPodman(t, func(t *testing.T, h engineHost) {
		t.Parallel()
		good(t, h.client(words("network create -d weave front")...))
		for _, name := range []string{"web", "down"} {
			good(t, h.client(words("run -d --stop-signal KILL --cap-add NET_ADMIN --name %s --network front %s", name, lab.ImageName)...))
		}
		good(t, h.client(words("exec down ip link set eth0 down")...))
		subnet, _, _ := strings.Cut(regexp.MustCompile(`\S+ dev eth0 .*src`).FindString(good(t, h.in("web")("ip", "route"))), " ")
		good(t, h.client(words("exec web ip route del %s", subnet)...))
		repairs(t, h, "^the container down is cut off from the network front.*\n.* web is cut off.*$")
		prints(t, "dev eth0", h.in("down"), "ip", "route")
	})
}
