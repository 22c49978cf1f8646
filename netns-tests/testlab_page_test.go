package netnstests

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

const (
	labGuide     = "../docs/lab.md"
	labReference = "../docs/reference/lab.md"
)

// The commands in docs/lab.md work for an ordinary user. They run as one script, without retries, as a reader's test would run them.
func TestLabPage(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	needs(t, "jq", "ping", "curl", "python3", "redis-server")
	o := userOf(t, newLab(t, lab.Config{Hosts: 1}).Hosts[0])
	commands := commandsOf(t, labGuide)
	if len(commands) < 8 {
		t.Errorf("the page shows only %d commands", len(commands))
	}
	script := "#!/bin/sh -ex\n"
	for _, c := range commands {
		script += fmt.Sprintf("{ %s\n} >line%d\n", c.command, c.line)
	}
	o.write("test.sh", script)
	first, _, _ := strings.Cut(codeBlock(t, labGuide, "sh"), "\n")
	o.does(first)
	for _, c := range commands {
		if c.prints != "" {
			o.prints(fmt.Sprintf("cat line%d", c.line), strings.TrimSpace(c.prints))
		}
	}

	o.write("web.yaml", codeBlock(t, labGuide+"#Topology files", "yaml"))
	o.prints("weave lab --file web.yaml", "web2.test")

	o.write("ports.yaml", codeBlock(t, labGuide+"#Published ports", "yaml"))
	o.prints("set -e\n"+codeBlock(t, labGuide+"#Published ports", "sh"), "PONG\ncut off")

	o.write("lab.yaml", codeBlock(t, labGuide+"#Scheduled faults", "yaml"))
	l := o.startLab("--file lab.yaml")
	if a, b := l.link("lima", "paris"), l.link("tokyo", "lima"); a.Delay != 80 || a.Loss != 0.5 || a.Rate != 20e6 || a.Flap != 0 || b.Loss != 0 || b.Flap != 30e3 {
		t.Errorf("the topology file gave:\n%s", l.do("status"))
	}
}

// example copies files of a directory in examples to the operator's own.
func (o operator) example(dir string, names ...string) {
	o.t.Helper()
	for _, name := range names {
		text, err := os.ReadFile(filepath.Join("../examples", dir, name))
		must(o.t, err)
		o.write(name, string(text))
	}
}

// build runs a command of go that builds an example, and gives the operator the program.
func (o operator) build(example, command string) {
	o.t.Helper()
	build := exec.Command("go", append(strings.Fields(command), "-buildvcs=false", "-o", o.dir+"/")...)
	build.Dir, build.Env = filepath.Join("../examples", example), append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		o.t.Fatalf("%v: %v\n%s", build, err, out)
	}
}

// examples/replica passes for an ordinary user.
func TestLabReplica(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	needs(t, "go", "jq", "curl")
	o := userOf(t, newLab(t, lab.Config{Hosts: 1}).Hosts[0])
	o.example("replica", "lab.yaml", "partition.sh")
	o.build("replica", "build")
	o.does("weave lab --file lab.yaml")
}

// Both suites in examples/redis pass for an ordinary user, and fail if a node crashes.
func TestLabRedis(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	needs(t, "go", "pytest-3", "redis-server")
	o := userOf(t, newLab(t, lab.Config{Hosts: 1}).Hosts[0])
	if o.try("python3 -c 'import redis'").RC != 0 {
		skip.Because(t, "python3-redis is missing: make test installs it when it is root")
	}
	o.example("redis", "lab.yaml", "conftest.py", "test_redis.py")
	o.build("redis", "test -c -vet=off")
	// The tests' directories are below /tmp, of which each node has its own.
	const inTmp = `tmp=$(mktemp -d -p /tmp); trap 'rm -rf $tmp' EXIT; export PYTEST_DEBUG_TEMPROOT=$tmp; unset TMPDIR; `
	if out := o.does(inTmp + "pytest-3 -q && ./example.test -test.v"); !strings.Contains(out, "2 passed") || strings.Count(out, "--- PASS") != 2 {
		t.Error(out)
	}
	o.does(`sed -i 's/^nodes:/&\n  third: {command: exit 3}/' lab.yaml`)
	for _, suite := range []string{"pytest-3 -k replica", "./example.test -test.run Replica"} {
		if r := o.try(inTmp + suite); r.RC != 1 || !strings.Contains(r.Stdout, "the lab has failed: third exited with code 3") {
			t.Error(r)
		}
	}
}

// examples/etcd passes for an ordinary user.
func TestLabEtcd(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	needs(t, "etcd", "etcdctl")
	o := userOf(t, newLab(t, lab.Config{Hosts: 1}).Hosts[0])
	o.example("etcd", "lab.yaml")
	o.prints("weave lab --file lab.yaml --dir out || { cat out/timeline.txt; exit 1; }", "all nodes have before-n1 before-n2 before-n3 during")
	o.prints(`cut -d' ' -f3- out/timeline.txt | sed -n '/^cut/,$s/n[123]/N/p'`, "cut N\nrestart N\nN exited with code 137\nN starts\nN is ready")
}

// A lab in a container names what Docker withholds, and works with the options in docs/reference/lab.md.
func TestLabInDocker(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "dockerd", "docker", "busybox")
	m := machines(t, 1)[0]
	must(t, m.StartDocker(), m.Import("docker", lab.ImageName))
	weave := usersWeave(t, m) + "/weave"
	documented := strings.Fields(codeBlock(t, labReference+"#Requirements", "sh"))
	all := documented[2 : len(documented)-1]
	try := func(user string, options []string) lab.Result {
		return m.Docker(slices.Concat([]string{"run", "--rm", "--user", user, "-v", weave + ":/bin/weave"}, options, []string{
			lab.ImageName, "weave", "lab", "--", "sh", "-ec",
			`weave lab exec n1 ping -c 1 n2; weave lab cut n1; ! weave lab exec n1 ping -c 1 -W 1 n2 || exit 1
mkfifo /dev/shm/up; weave lab exec n2 sh -c 'echo >/dev/shm/up; exec sleep 600' & read x </dev/shm/up; weave lab kill n2; wait $! || test $? = 137`,
		})...)
	}
	for _, user := range []string{"0", "1000"} {
		r := try(user, nil)
		bad(t, r, strings.Join(all[2:], " "))
		bad(t, r, strings.Join(all[:2], " "))
		if r := try(user, all); r.RC != 0 || strings.Contains(r.Stderr, "WARNING") {
			t.Error(r)
		}
		if r := try(user, all[:len(all)-2]); r.RC != 0 || !strings.Contains(r.Stderr, "systempaths=unconfined") { // as on a GitLab runner
			t.Error(r)
		}
	}
}
