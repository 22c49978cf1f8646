package netnstests

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// Requests by name keep succeeding while three replicas are replaced one by one and each daemon restarts.
//
//	host1: client, api ── host2: api ── host3: api
func TestDockerNetworksSteadyRequests(t *testing.T) {
	area.In(t, area.Docker)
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

	// The client starts five requests a second while /go exists. Each adds a line to /log: the uptime at its start and at its end, and the
	// replica's name or why it failed. /ended appears after the last line.
	const requests = `: >/log; until [ -e /go ]; do usleep 100000; done; while usleep 200000; [ -e /go ]; do (
		read began idle </proc/uptime
		page=$(timeout 20 wget -qO- http://api 2>&1) || page="failed with $?: $page"
		read ended idle </proc/uptime
		echo $began $ended $page >>/log
	) & done; wait; echo yes >/ended; exec sleep 1000`
	good(t, ms[0].Docker("run", "-d", "--name", "client", "--network", "shop", lab.ImageName, "sh", "-c", requests))
	host := engineHost{Machine: ms[0], engine: "docker"}
	for _, m := range ms {
		name := replica(m, "old")
		prints(t, name, host.in("client"), "timeout", "2", "wget", "-qO-", "http://"+name)
	}
	client := enter(t, host, "client")[0]
	good(t, host.Inside("client", "touch", "/go"))

	// A request may take three seconds, which is less than a resolver waits before it repeats a lost query. The time in which the client's
	// own host restarts its daemon does not count, because queries wait for the next one.
	const patience = 3
	var away struct{ from, to float64 }
	counted := 0
	check := func(what, log string) {
		t.Helper()
		var failed []string
		for line := range strings.Lines(log[counted:]) {
			var began, ended float64
			var page string
			_, err := fmt.Sscan(line, &began, &ended, &page)
			held := max(0, min(ended, away.to)-max(began, away.from))
			if err != nil || page == "failed" || ended-began-held > patience {
				failed = append(failed, line)
			}
		}
		if counted = len(log); failed != nil {
			t.Errorf("%s: requests have failed or taken more than %d s: %q", what, patience, failed)
		}
	}

	// step takes an action and waits for ten more requests, and for an answer from each of the replicas.
	step := func(what string, action func(), replicas ...string) {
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
		check(what, log)
	}
	step("at the start", func() {}, "old1", "old2", "old3")
	for _, m := range ms {
		step("start of "+replica(m, "new"), func() { start(m, "new") }, replica(m, "new"))
		step("stop of "+replica(m, "old"), func() { good(t, m.Docker("stop", replica(m, "old"))) })
	}
	for _, m := range ms {
		what := fmt.Sprint("restart of weave on host", m.Host.Index)
		step(what, func() {
			from := uptime(t)
			good(t, m.Weave("stop"))
			good(t, m.Weave("launch", ms[0].Host.IP, ms[1].Host.IP))
			to := uptime(t)
			t.Logf("%s from %.2f to %.2f", what, from, to)
			if m == ms[0] {
				away.from, away.to = from, to
			}
		}, "new1", "new2", "new3")
	}
	good(t, host.Inside("client", "rm", "/go"))
	eventually(t, settle, func() error {
		if client.read("/ended") == "" {
			return errors.New("requests are still under way")
		}
		return nil
	})
	log := client.read("/log")
	check("at the end", log)
	t.Logf("%d requests", strings.Count(log, "\n"))
}

// uptime returns the seconds since the boot, a clock that a container's shell can read without starting a process.
func uptime(t *testing.T) (seconds float64) {
	t.Helper()
	text, err := os.ReadFile("/proc/uptime")
	must(t, err)
	_, err = fmt.Sscan(string(text), &seconds)
	must(t, err)
	return seconds
}
