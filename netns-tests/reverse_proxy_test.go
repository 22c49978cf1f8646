package netnstests

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

const (
	proxyGuide = "../docs/reverse-proxy.md"
	// proxyPrograms is where scripts/test-engines.sh mounts Traefik, Prometheus and Caddy.
	proxyPrograms = "/opt/proxies"
)

// The guide's commands work under its policy. Requests reach all replicas, and go on while replicas, daemons and a host come and go.
func TestReverseProxyPage(t *testing.T) {
	area.In(t, area.Engines)
	t.Parallel()
	hosts := proxyHosts(t)
	one := hosts[0]
	two := hosts[1]
	three := hosts[2]
	followProxyGuide(t, hosts)

	// The routes "solo2" and "solo3" have one container each, with an exposed port. They are no replicas, although they share a name.
	// "bare" leads to the replicas without a second attempt.
	const solo = "run -d --name solo%d --network-alias web --net proxy -l traefik.enable=true -l 'traefik.http.routers.solo%[1]d.rule=Host(`solo%[1]d`)' "
	good(t, two.sh(fmt.Sprintf("docker "+solo+"nginx", 2)))
	good(t, three.sh(fmt.Sprintf("podman "+solo+"-l 'traefik.http.routers.bare.rule=Host(`bare`)' -l traefik.http.routers.bare.service=web nginx", 3)))
	replica := func(s podmanShell, engine, name string) string {
		return good(t, s.sh(engine+" exec "+name+" hostname"))
	}
	web := []string{replica(one, "docker", "web"), replica(two, "docker", "web"), replica(three, "podman", "web")}
	v := startVisitors(t, one.Host, "web.example.com", "bare", "solo2", "solo3")
	v.reaches("web.example.com", web...)
	v.reaches("bare", web...)
	v.reaches("solo2", replica(two, "docker", "solo2"))
	v.reaches("solo3", replica(three, "podman", "solo3"))
	scrapes(t, three, "host1", "host2", "host3")
	v.forget()

	step := func(name string, mayLose int, do func()) {
		t.Helper()
		do()
		v.reaches("web.example.com", web...)
		v.reaches("bare", web...)
		v.judge(name, mayLose)
	}
	step("a further replica", 0, func() {
		good(t, two.sh("docker run -d --name more --network-alias web --net proxy --label-file web.labels "+
			"--health-cmd 'test -e /ok' --health-interval 200ms --health-retries 1 nginx"))
	})
	step("its health check passes", 0, func() {
		good(t, two.sh("docker exec more touch /ok"))
		web = append(web, replica(two, "docker", "more"))
	})
	step("it is stopped", 0, func() {
		good(t, two.sh("docker stop -t 3 more"))
		web = web[:3]
	})
	for _, s := range hosts {
		step(fmt.Sprintf("weave restarts on host%d", s.Host.Index), 1, func() { good(t, s.sh("weave restart")) })
	}
	step("weave is killed on host1", 1, func() {
		good(t, one.sh(`kill -9 "$(pgrep -n -x weave)"`))
		succeeds(t, one.line, "docker -H unix:///run/weave/discovery/docker.sock ps")
	})
	step("host2's replica returns", 0, func() { // the proxy follows events again
		good(t, two.sh("docker start more"))
		web = append(web, replica(two, "docker", "more"))
	})
	scrapes(t, three, "host1", "host2", "host2", "host3")
	v.leave("solo2")
	v.forget()
	step("host2 dies", 3, func() {
		must(t, two.Host.Cut(true), two.Crash())
		web = []string{web[0], web[2]}
	})
	if got := good(t, one.sh("docker inspect -f '{{.RestartCount}} {{.State.Running}}' traefik")); got != "0 true" {
		t.Errorf("Traefik's restarts and state: %s", got)
	}
}

// proxyHosts returns the guide's hosts, in one network and with its images and files.
func proxyHosts(t *testing.T) (all []podmanShell) {
	t.Helper()
	needs(t, "dockerd", "docker", "podman", "runc", "busybox", "newuidmap", "slirp4netns", "curl")
	needsDrivers(t)
	if _, err := os.Stat(proxyPrograms + "/traefik"); err != nil {
		skip.Because(t, "Traefik is missing: scripts/test-engines.sh gets it with scripts/proxies.sh")
	}
	image, err := lab.Image()
	must(t, err)
	files := map[string]string{
		"image.tar": string(image), "web.labels": codeBlock(t, proxyGuide, "properties"), "prometheus.yml": codeBlock(t, proxyGuide, "yaml"),
		"Caddyfile": codeBlock(t, proxyGuide, "caddyfile"),
	}
	// Each host gets one program, with the C library and the settings of its usual image.
	images := []string{
		`traefik -c 'ENTRYPOINT ["/traefik"]' - traefik`,
		`caddy -c 'CMD ["/caddy","run","--config","/etc/caddy/Caddyfile"]' - caddy`,
		`prometheus -c 'USER 65534' -c 'CMD ["/prometheus","--storage.tsdb.path=/tmp"]' - prom/prometheus`,
	}
	// Prometheus needs the content type of a text file.
	const serves = "echo I:a.txt >/etc/httpd.conf; hostname >/a.txt; mkdir -p /metrics; echo pages 1 >/metrics/a.txt; exec httpd -f -h /"
	for i, m := range machines(t, 3) {
		s := newPodmanShell(t, m, i == 2)
		s.dir = s.bin + "/work"
		all = append(all, s)
		for name, text := range files {
			writeOn(t, m, s.dir+"/"+name, text)
		}
		good(t, m.Run("sh", "-c", `cd "$0" && mkdir root && tar -xf image.tar -C root && chmod 1777 root/tmp`, s.dir))
		engine := "podman"
		if !s.user {
			engine = "docker"
			must(t, m.StartDocker())
		}
		program, options, _ := strings.Cut(images[i], " ")
		good(t, s.sh(fmt.Sprintf(`tar -c -C root . -C %s %s -C / -h $(ldd /bin/sh | grep -o '/[^ ]*' | cut -c2-) | %s import %s`,
			proxyPrograms, program, engine, options)))
		good(t, s.sh(engine+` import -c 'EXPOSE 80' -c 'CMD ["sh","-c","`+serves+`"]' image.tar nginx`))
		byDefault(m.Host)
		launch := "weave launch"
		if i > 0 {
			launch = good(t, all[0].sh("weave invite"))
		}
		good(t, s.sh(launch+" --runtime="+engine))
		t.Cleanup(func() {
			if t.Failed() && i != 1 { // host2 may be dead
				t.Log(s.sh(engine + " logs --tail 20 " + program))
			}
		})
	}
	good(t, all[0].Policy(codeBlock(t, proxyGuide, "policy")))
	return all
}

// followProxyGuide runs the guide's commands. It repeats those that read, and those that need a network of another host.
func followProxyGuide(t *testing.T, hosts []podmanShell) {
	t.Helper()
	all := commandsOf(t, proxyGuide)
	if len(all) < 13 {
		t.Fatalf("the guide shows only %d commands", len(all))
	}
	for _, c := range all {
		s := hosts[c.host]
		if strings.HasPrefix(c.command, "docker run") {
			succeeds(t, s.line, "docker network inspect proxy")
		}
		eventually(t, settle, func() error {
			r := s.sh(c.command)
			switch {
			case r.RC == 0 && (c.prints == "" || r.Stdout == c.prints):
				return nil
			case c.prints == "" && !strings.HasPrefix(c.command, "curl"):
				t.Fatalf("%s:%d: %v", proxyGuide, c.line, r)
			}
			return fmt.Errorf("%s:%d: %v\nwant %q", proxyGuide, c.line, r, c.prints)
		})
	}
}

// scrapes waits until the guide's Prometheus has one target for each of the hosts, and all are up.
func scrapes(t *testing.T, s podmanShell, hosts ...string) {
	t.Helper()
	eventually(t, settle, func() error {
		r := s.sh("curl -sS http://127.0.0.1:9090/api/v1/targets?state=active")
		var reply struct {
			Data struct {
				ActiveTargets []struct {
					Labels            map[string]string
					Health, LastError string
				}
			}
		}
		_ = json.Unmarshal([]byte(r.Stdout), &reply) // it then has no targets
		var up []string
		for _, target := range reply.Data.ActiveTargets {
			if target.Health != "up" {
				return fmt.Errorf("%v is %s: %s", target.Labels, target.Health, target.LastError)
			}
			up = append(up, target.Labels["host"])
		}
		slices.Sort(up)
		if !slices.Equal(up, hosts) {
			return fmt.Errorf("Prometheus scrapes %v, want %v: %v", up, hosts, r)
		}
		return nil
	})
}

// visitors keep requesting pages from a proxy, one after the other for each site.
type visitors struct {
	t    *testing.T
	stop map[string]func()

	mu      sync.Mutex
	answers map[string][]string // by site: the server's name, or else the failure after an exclamation mark
}

const (
	visitPause   = 20 * time.Millisecond
	visitTimeout = 5 * time.Second
	noRoute      = "!404 Not Found"
)

// startVisitors starts visitors of the proxy at a host's port 80.
func startVisitors(t *testing.T, h *lab.Host, sites ...string) *visitors {
	v := &visitors{t: t, stop: map[string]func(){}, answers: map[string][]string{}}
	client := httpIn(h.NS)
	client.Timeout = visitTimeout
	for _, site := range sites {
		ctx, cancel := context.WithCancel(context.Background())
		var running sync.WaitGroup
		running.Go(func() {
			for tick := time.Tick(visitPause); ctx.Err() == nil; <-tick {
				answer := fetchSite(client, site)
				v.mu.Lock()
				v.answers[site] = append(v.answers[site], answer)
				v.mu.Unlock()
			}
		})
		v.stop[site] = func() {
			cancel()
			running.Wait()
		}
		t.Cleanup(v.stop[site])
	}
	return v
}

func fetchSite(client *http.Client, site string) string {
	req, _ := http.NewRequest(http.MethodGet, "http://127.0.0.1/", nil) // the URL is valid
	req.Host = site
	resp, err := client.Do(req)
	if err != nil {
		return "!" + err.Error()
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		return "!" + resp.Status
	}
	return strings.TrimSpace(string(body))
}

// reaches waits until 30 new requests in a row have been answered by exactly these servers.
func (v *visitors) reaches(site string, servers ...string) {
	v.t.Helper()
	const row = 30
	since := func(first int) []string {
		v.mu.Lock()
		defer v.mu.Unlock()
		return slices.Clone(v.answers[site][first:])
	}
	first := len(since(0))
	eventually(v.t, settle, func() error {
		all := since(first)
		got := slices.Compact(slices.Sorted(slices.Values(all[max(0, len(all)-row):])))
		if len(all) < row || !slices.Equal(got, slices.Sorted(slices.Values(servers))) {
			return fmt.Errorf("%s: the last of %d requests got %q, want %q", site, len(all), got, servers)
		}
		return nil
	})
}

// leave ends the visits of a site.
func (v *visitors) leave(site string) { v.stop[site]() }

// forget returns the answers so far, and drops them.
func (v *visitors) forget() map[string][]string {
	v.mu.Lock()
	defer v.mu.Unlock()
	all := v.answers
	v.answers = map[string][]string{}
	return all
}

// judge logs the requests since the last call. No route may have been missing, and the guide's site may have lost only some requests.
func (v *visitors) judge(step string, mayLose int) {
	v.t.Helper()
	all := v.forget()
	var counts []string
	for _, site := range slices.Sorted(maps.Keys(all)) {
		lost := slices.DeleteFunc(slices.Clone(all[site]), func(answer string) bool { return !strings.HasPrefix(answer, "!") })
		counts = append(counts, fmt.Sprintf("%s %d of %d", site, len(lost), len(all[site])))
		if slices.Contains(lost, noRoute) || site == "web.example.com" && len(lost) > mayLose {
			v.t.Errorf("%s: %s has lost %d requests: %q", step, site, len(lost), slices.Compact(lost))
		}
	}
	v.t.Logf("%s: lost %s", step, strings.Join(counts, ", "))
}
