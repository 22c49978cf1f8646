package netnstests

import (
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// fakeEngine serves enough of Docker's API for one running container. Like Docker, it finds it by any start of its ID. It returns its URL.
func fakeEngine(t *testing.T, dir, id, name string, pid int) string {
	t.Helper()
	socket := filepath.Join(dir, "docker.sock")
	l, err := net.Listen("unix", socket)
	must(t, err)
	inspect := regexp.MustCompile(`/containers/(.+)/json$`)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.44")
		w.Header().Set("Content-Type", "application/json")
		switch ref, last := inspect.FindStringSubmatch(r.URL.Path), filepath.Base(r.URL.Path); {
		case ref != nil && (ref[1] == name || strings.HasPrefix(id, ref[1])):
			fmt.Fprintf(w, `{"Id":%q,"Name":"/%s","State":{"Running":true,"Pid":%d},"HostConfig":{"NetworkMode":"none"},`+
				`"Config":{"Labels":{"com.docker.compose.project":"shop","com.docker.compose.service":%[2]q}}}`, id, name, pid)
		case ref != nil:
			http.Error(w, `{"message":"No such container"}`, http.StatusNotFound)
		case last == "events":
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		case last == "json":
			fmt.Fprintf(w, `[{"Id":%q}]`, id)
		case last == "networks":
			fmt.Fprint(w, `[]`)
		default:
			fmt.Fprint(w, `{"Version":"28.0.0","ApiVersion":"1.44"}`)
		}
	})}
	go server.Serve(l)
	t.Cleanup(func() { server.Close() })
	return "unix://" + socket
}

// A name wins over the start of a container's ID, and a service never takes a short word for one:
//
//	stranger, whose ID begins with "db" ── host1 ═══ host2 ── db
func TestNamesWinOverIDs(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	one, two := l.Hosts[0], l.Hosts[1]
	stranger, err := one.NewContainer()
	must(t, err)
	id := "dbadded" + strings.Repeat("0", 57)
	launch(t, two)
	launch(t, one, "--docker-api", fakeEngine(t, l.Dir, id, "stranger", stranger.PID), "--plugin=false", "--proxy=false", two.IP)
	waitMesh(t, one, two)
	succeeds(t, one.Weave, "attach", "10.2.1.1/24", "shop/stranger") // only its engine knows it so far
	warned(t, one, "--no-multicast-route has no effect", "attach", "--no-multicast-route", "10.2.1.1/24", "stranger")
	succeeds(t, one.Weave, "attach", "10.2.1.1/24", "db") // nothing has that name yet
	run(t, one, "expose", "10.2.1.10/24")
	good(t, one.Weave("expose", "10.2.1.10/24", "--publish", "5432:db:5432"))
	good(t, one.Weave("service", "export", "5433", "db:5432"))
	if list := run(t, one, "service", "list"); strings.Contains(list, "10.2.1.1:") {
		t.Errorf("before db exists, its ports lead to the stranger:\n%s", list)
	}
	named(t, two, "10.2.1.2/24", "--name", "db")
	prints(t, `(?s)10.2.1.2:5432.*10.2.1.2:5432`, one.Weave, "service", "list")
	bad(t, one.Weave("detach", "10.2.1.1/24", "db"), "db is on host2, not on this host")

	named(t, one, "10.2.1.3/24", "--name", "dbadded")
	for text, want := range map[string]string{"dbadded": "10.2.1.3", "dba": "10.2.1.1", "dbadded0": "10.2.1.1", "docker:db": "10.2.1.1", id: "10.2.1.1"} {
		if got := run(t, one, "ps", text); !strings.Contains(got, want+"/24") {
			t.Errorf("ps %s shows %q, want %s", text, got, want)
		}
	}
}

// A pid wins over the start of a container's ID. In the guest, the container's flow cache also runs in the kernel's eBPF interpreter.
func TestPIDsWinOverIDs(t *testing.T) {
	area.In(t, area.Hosts, area.Kernel)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 1})
	h := l.Hosts[0]
	stranger, err := h.NewContainer()
	must(t, err)
	meant, err := h.NewContainer()
	must(t, err)
	pid := strconv.Itoa(meant.PID)
	launch(t, h, "--docker-api", fakeEngine(t, l.Dir, pid+strings.Repeat("a", 64-len(pid)), "stranger", stranger.PID), "--plugin=false", "--proxy=false")
	succeeds(t, h.Weave, "attach", "10.2.1.1/24", "stranger")
	run(t, h, "attach", "10.2.1.2/24", pid)
	if got := run(t, h, "ps", meant.Name); !strings.Contains(got, "10.2.1.2/24") {
		t.Errorf("the process has %q", got)
	}
}

// A web page cannot use Docker's API on TCP through DNS rebinding. Docker's clients may use any name.
func TestReboundNameStartsNoContainer(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 1})
	h := l.Hosts[0]
	launch(t, h, "--docker-api", fakeEngine(t, l.Dir, strings.Repeat("a", 64), "one", 0), "--plugin=false", "-H", "tcp://127.0.0.1:12375")
	for _, c := range []struct{ host, agent, want string }{
		{"rebound.example", "Mozilla/5.0", "does not answer to that name"},
		{"localhost", "Mozilla/5.0", "28.0.0"},
		{"docker", "Docker-Client/28.0.0", "28.0.0"},
	} {
		if got := system(t, h.NS, "curl", "-sS", "--noproxy", "*", "-A", c.agent, "-H", "Host: "+c.host, "http://127.0.0.1:12375/version"); !strings.Contains(got, c.want) {
			t.Errorf("%s as %s: %q, want %q", c.agent, c.host, got, c.want)
		}
	}
}
