package netnstests

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"weave.example/weave/netns-tests/lab"
)

// Requests by name keep succeeding while three replicas are replaced one by one and each daemon restarts.
//
//	host1: client, api ── host2: api ── host3: api
func TestDockerNetworksSteadyRequests(t *testing.T) {
	t.Parallel()
	ms := dockers(t, 3)
	good(t, ms[0].Docker("network", "create", "-d", "weavemesh", "--internal", "shop"))

	// A replica answers with its name. It needs a second to start, and serves for two more after SIGTERM.
	replica := func(m *lab.Machine, version string) string { return fmt.Sprint(version, m.Host.Index) }
	start := func(m *lab.Machine, version string) {
		const script = `echo "$0" >/index.html; trap 'sleep 2; exit' TERM; sleep 1; httpd -f -h / & wait`
		name := replica(m, version)
		good(t, m.Docker("run", "-d", "--name", name, "--network", "shop", "--network-alias", "api",
			"--health-cmd", "wget -qO- http://127.0.0.1", "--health-interval", "1s", "--health-start-period", "1m", lab.ImageName, "sh", "-c", script, name))
	}
	for _, m := range ms {
		succeeds(t, m.Docker, "network", "inspect", "shop")
		start(m, "old")
	}
	for _, m := range ms {
		prints(t, "^healthy$", m.Docker, "inspect", "-f", "{{.State.Health.Status}}", replica(m, "old"))
	}

	// The client starts five requests a second once /go exists. Each adds a line to /log: the replica's name, or why it failed.
	const requests = `: >/log; until [ -e /go ]; do usleep 100000; done; while usleep 200000; do
		(page=$(timeout 3 wget -qO- http://api 2>&1) || page="failed with $?: $page"; echo $page >>/log) &
	done`
	good(t, ms[0].Docker("run", "-d", "--name", "client", "--network", "shop", lab.ImageName, "sh", "-c", requests))
	host := engineHost{Machine: ms[0], engine: "docker"}
	for _, m := range ms {
		name := replica(m, "old")
		prints(t, name, host.in("client"), "timeout", "2", "wget", "-qO-", "http://"+name)
	}
	client := enter(t, host, "client")[0]
	good(t, host.Inside("client", "touch", "/go"))

	// try takes an action and waits for ten more requests, and for an answer from each of the replicas. It returns the requests that failed.
	counted := 0
	try := func(what string, action func(), replicas ...string) (failed []string) {
		t.Helper()
		action()
		done := len(client.read("/log"))
		var log string
		err := lab.Eventually(settle, func() error {
			log = client.read("/log")
			if n := strings.Count(log[done:], "\n"); n < 10 {
				return fmt.Errorf("only %d requests have ended", n)
			}
			for _, name := range replicas {
				if !strings.Contains(log[done:], name+"\n") {
					return fmt.Errorf("no request has reached %s", name)
				}
			}
			return nil
		})
		if err != nil {
			t.Errorf("%s: %v", what, err)
		}
		for line := range strings.Lines(log[counted:]) {
			if strings.HasPrefix(line, "failed") {
				failed = append(failed, line)
			}
		}
		counted = len(log)
		return failed
	}
	step := func(what string, action func(), replicas ...string) {
		t.Helper()
		if failed := try(what, action, replicas...); failed != nil {
			t.Errorf("%s: requests %q", what, failed)
		}
	}
	step("at the start", func() {}, "old1", "old2", "old3")
	for _, m := range ms {
		step("start of "+replica(m, "new"), func() { start(m, "new") }, replica(m, "new"))
		step("stop of "+replica(m, "old"), func() { good(t, m.Docker("stop", replica(m, "old"))) })
	}
	for _, m := range ms {
		what := fmt.Sprint("restart of weave on host", m.Host.Index)
		var took time.Duration
		restart := func() {
			stopped, launched := m.Weave("stop"), m.Weave("launch", ms[0].Host.IP, ms[1].Host.IP)
			good(t, stopped)
			good(t, launched)
			took = stopped.Took + launched.Took
			t.Logf("%s took %v", what, took)
		}
		// The client's queries wait for its host's next daemon. A restart that outlasts a request shows only that the machine is busy.
		failed := try(what, restart, "new1", "new2", "new3")
		for again := 0; failed != nil && m == ms[0] && took > 3*time.Second && again < 3; again++ {
			failed = try(what, restart, "new1", "new2", "new3")
		}
		if failed != nil {
			t.Errorf("%s: requests %q", what, failed)
		}
	}
	step("at the end", func() {}) // a request that hangs is logged only at its timeout
	t.Logf("%d requests", strings.Count(client.read("/log"), "\n"))
}
