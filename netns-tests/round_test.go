package netnstests

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// roundHelpers defines the shell functions that the lines of an exchange may call.
const roundHelpers = `
direct() { DOCKER_HOST=$ENGINE docker "$@"; }
says() { for _ in $(seq 150); do docker logs "$1" 2>&1 | grep -q "$2" && return; sleep 0.2; done; return 1; }
becomes() { for _ in $(seq 150); do [ "$(docker inspect -f "$2" "$1")" = "$3" ] && return; sleep 0.2; done; docker inspect -f "$2" "$1"; return 1; }
`

// side is one of the two hosts of a round.
type side struct {
	*lab.Machine
	engine  string
	env     []string
	helpers string
}

// answer is the result of one line of an exchange: its exit code, its output, and its standard error with the prefix "2> ".
type answer struct {
	line string
	ends string
	text string
}

// same runs the exchanges on two hosts, one without and one with weave, and compares the results. Three exchanges run at a time.
func same(t *testing.T, plain, woven side) {
	t.Helper()
	turns := make(chan exchange)
	var all sync.WaitGroup
	for range 3 {
		all.Go(func() {
			for e := range turns {
				t.Run(e.name, func(t *testing.T) { e.compare(t, plain, woven) })
			}
		})
	}
	whole := plain.engine == byDocker || !area.Selected(area.Older)
	for _, e := range exchanges {
		if (whole || e.core) && (e.on == "" || strings.Contains(e.on, plain.engine)) {
			turns <- e
		}
	}
	close(turns)
	all.Wait()
}

// compare runs an exchange on both hosts at once.
func (e exchange) compare(t *testing.T, plain, woven side) {
	var got [2][]answer
	var both sync.WaitGroup
	for i, s := range []side{plain, woven} {
		both.Go(func() { got[i] = e.answers(t, s) })
	}
	both.Wait()
	if t.Failed() {
		return
	}
	for i, alone := range got[0] {
		if fails := alone.ends != "0"; plain.engine == byDocker && fails != strings.HasPrefix(alone.line, "! ") && !strings.HasPrefix(alone.line, "? ") {
			t.Errorf("%s\nwithout weave:\n%s", alone.line, alone.text)
		}
		want, has := alone.text, got[1][i].text
		for _, k := range e.known {
			if !strings.Contains(k.on, plain.engine) {
				continue
			}
			want = k.plain.ReplaceAllString(want, k.weave)
			if k.both {
				has = k.plain.ReplaceAllString(has, k.weave)
			}
		}
		if has != want {
			t.Errorf("%s\nwithout weave:\n%s\nwith weave:\n%s", alone.line, want, has)
		}
	}
}

// answers runs the lines of an exchange in one shell. Each leaves its outputs and its exit code in files.
func (e exchange) answers(t *testing.T, s side) []answer {
	dir, err := os.MkdirTemp("/var/tmp", "weave-round-")
	if err != nil {
		t.Error(err)
		return nil
	}
	defer os.RemoveAll(dir)
	if err := os.WriteFile(filepath.Join(dir, "file"), []byte(e.file), 0o644); err != nil {
		t.Error(err)
		return nil
	}
	lines := strings.Split(strings.TrimSpace(e.lines), "\n")
	script := s.helpers + "cd " + dir + "\n"
	for i, line := range lines {
		script += fmt.Sprintf("{ %s\n} >.out%d 2>.err%[2]d; echo $? >.rc%[2]d\n", strings.TrimLeft(line, "!? "), i)
	}
	if r := s.RunEnv(s.env, "", "sh", "-c", script); r.Err != nil {
		t.Errorf("%v\nafter %d of %d lines", r, countFiles(dir, ".rc*"), len(lines))
		return nil
	}
	read := func(kind string, i int) string {
		b, _ := os.ReadFile(filepath.Join(dir, fmt.Sprintf("%s%d", kind, i)))
		return normal(strings.ReplaceAll(string(b), dir, "DIR"))
	}
	var all []answer
	for i, line := range lines {
		ends := strings.TrimSpace(read(".rc", i))
		text := "exit " + ends + "\n" + read(".out", i)
		for line := range strings.Lines(read(".err", i)) {
			text += "2> " + line
		}
		all = append(all, answer{line, ends, text})
	}
	return all
}

func countFiles(dir, pattern string) int {
	all, _ := filepath.Glob(filepath.Join(dir, pattern))
	return len(all)
}

var roundNoise = []struct {
	is   *regexp.Regexp
	name string
}{
	{regexp.MustCompile(`\b[0-9a-f]{64}\b`), "ID"},
	{regexp.MustCompile(`\b[0-9a-f]{12}\b`), "SHORT-ID"},
	{regexp.MustCompile(`\d{4}-\d\d-\d\dT[0-9:.]+Z`), "TIME"},
	{regexp.MustCompile(`(Less than a|About a|\d+) (second|minute)s?`), "DURATION"},
	{regexp.MustCompile(`\r`), `\r`},
	{regexp.MustCompile(`in state (stopped|exited)`), "in state ENDED"}, // Podman cleans up asynchronously
	{regexp.MustCompile(`\^@`), ""},                                     // EOF, as a terminal sometimes echoes it
	{regexp.MustCompile(`\b(172\.1[7-9]|10\.8\d)\.\d+\.\d+\b`), "ADDRESS"},
}

// normal replaces the parts of the output that vary: IDs, times and the engine's addresses.
func normal(text string) string {
	for _, n := range roundNoise {
		text = n.is.ReplaceAllString(text, n.name)
	}
	return text
}

// twins returns two identical machines, each in its own lab.
func twins(t *testing.T) (plain, woven *lab.Machine) {
	t.Helper()
	return machines(t, 1)[0], machines(t, 1)[0]
}

// prepared imports the images of a round into the engine of each machine.
func prepared(t *testing.T, engine string, all ...*lab.Machine) {
	t.Helper()
	for _, m := range all {
		for name, changes := range roundImages {
			must(t, m.Import(engine, name, changes...))
		}
	}
}

// Docker's commands give the same exit codes and output through weave as without it.
func TestDockerRound(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "dockerd", "docker", "docker-compose", "busybox", "script", "iptables")
	plain, woven := twins(t)
	for _, m := range []*lab.Machine{plain, woven} {
		must(t, m.StartDocker("--dns", m.Host.IP)) // no name server answers there
	}
	prepared(t, "docker", plain, woven)
	good(t, woven.Weave("launch"))
	const engine = "unix:///run/docker.sock"
	env := func(host string) []string {
		return []string{"ENGINE=" + engine, "DOCKER_HOST=" + host, "DOCKER_BUILDKIT=0"}
	}
	same(t, side{plain, byDocker, env(engine), roundHelpers}, side{woven, byDocker, env("unix://" + proxySocket), roundHelpers})
}

// podmanRound returns the two hosts of a round, with Podman's service and the images.
func podmanRound(t *testing.T) (plain, woven *lab.Machine) {
	t.Helper()
	needs(t, "podman", "runc", "docker", "busybox", "script")
	plain, woven = twins(t)
	must(t, plain.StartPodman(), woven.StartPodman())
	prepared(t, "podman", plain, woven)
	return plain, woven
}

// Docker's commands give the same results with and without weave on Podman's Docker-compatible socket.
func TestPodmanSocketRound(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	plain, woven := podmanRound(t)
	const engine = "unix:///run/podman/podman.sock"
	good(t, woven.Weave("launch", "--runtime=docker", "--docker-api="+engine))
	env := func(host string) []string {
		return []string{"ENGINE=" + engine, "DOCKER_HOST=" + host, "DOCKER_BUILDKIT=0"}
	}
	same(t, side{plain, bySocket, env(engine), roundHelpers}, side{woven, bySocket, env("unix://" + proxySocket), roundHelpers})
}

// Podman's own commands are the same with weave's hook.
func TestPodmanRound(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	plain, woven := podmanRound(t)
	good(t, woven.Weave("launch"))
	good(t, woven.Weave("setup-podman", "--all"))
	quiet := []string{"PODMAN_IGNORE_CGROUPSV1_WARNING=1"}
	const helpers = roundHelpers + `
docker() { podman "$@"; }
direct() { podman "$@"; }
`
	same(t, side{plain, byPodman, quiet, helpers}, side{woven, byPodman, quiet, helpers})
}
