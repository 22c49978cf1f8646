package netnstests

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weave.example/weave/internal/area"
	"weave.example/weave/netns-tests/lab"
)

const testingPage = "../docs/testing.md"

// The commands in docs/testing.md work for an ordinary user. They run as one script, without retries, as a reader's test would run them.
func TestLabPage(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	needs(t, "jq", "ping", "curl", "python3")
	o := userOf(t, newLab(t, lab.Config{Hosts: 1}).Hosts[0])
	commands := commandsOf(t, testingPage)
	if len(commands) < 8 {
		t.Errorf("the page shows only %d commands", len(commands))
	}
	script := "#!/bin/sh -ex\n"
	for _, c := range commands {
		script += fmt.Sprintf("{ %s\n} >line%d\n", c.command, c.line)
	}
	o.write("test.sh", script)
	first, _, _ := strings.Cut(codeBlock(t, testingPage, "sh"), "\n")
	o.does(first)
	for _, c := range commands {
		if c.prints != "" {
			o.prints(fmt.Sprintf("cat line%d", c.line), strings.TrimSpace(c.prints))
		}
	}

	o.write("web.yaml", codeBlock(t, testingPage+"#Topology files", "yaml"))
	o.prints("weave lab --file web.yaml", "web2.test")

	o.write("lab.yaml", codeBlock(t, testingPage+"#Scheduled faults", "yaml"))
	l := o.startLab("--file lab.yaml")
	if a, b := l.link("lima", "paris"), l.link("tokyo", "lima"); a.Delay != 80 || a.Loss != 0.5 || a.Rate != 20e6 || a.Flap != 0 || b.Loss != 0 || b.Flap != 30e3 {
		t.Errorf("the topology file gave:\n%s", l.do("status"))
	}
}

// The three tests in examples/replica pass for an ordinary user.
func TestLabExamples(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	needs(t, "go", "jq", "curl", "pytest-3")
	o := userOf(t, newLab(t, lab.Config{Hosts: 1}).Hosts[0])
	const examples = "../examples/replica"
	for _, name := range []string{"partition.sh", "test_partition.py"} {
		text, err := os.ReadFile(filepath.Join(examples, name))
		must(t, err)
		o.write(name, string(text))
	}
	for _, args := range [][]string{
		{"build", "-o", filepath.Join(o.dir, "replica"), examples},
		{"test", "-c", "-vet=off", "-o", filepath.Join(o.dir, "partition.test"), filepath.Join(examples, "partition_test.go")},
	} {
		build := exec.Command("go", args...)
		build.Env = append(os.Environ(), "CGO_ENABLED=0")
		if out, err := build.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", build, err, out)
		}
	}
	for _, command := range []string{"weave lab -- ./partition.sh", "./partition.test", "pytest-3 -q test_partition.py"} {
		o.does(command)
	}
	if r := o.try("./partition.test -test.count=x"); r.RC != 2 || strings.Contains(r.Stderr, "panic: ") {
		t.Errorf("a test that fails: %v", r)
	}
}

// examples/etcd passes for an ordinary user.
func TestLabEtcd(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	needs(t, "etcd", "etcdctl")
	o := userOf(t, newLab(t, lab.Config{Hosts: 1}).Hosts[0])
	text, err := os.ReadFile("../examples/etcd/lab.yaml")
	must(t, err)
	o.write("lab.yaml", string(text))
	o.prints("weave lab --file lab.yaml --dir out || { cat out/timeline.txt; exit 1; }", "all nodes have before-n1 before-n2 before-n3 during")
	o.prints(`cut -d' ' -f3- out/timeline.txt | sed -n '/^cut/,$s/n[123]/N/p'`, "cut N\nrestart N\nN exited with code 137\nN starts\nN is ready")
}

// A lab in a container names what Docker withholds, and works with the options in docs/testing.md.
func TestLabInDocker(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "dockerd", "docker", "busybox")
	m := machines(t, 1)[0]
	must(t, m.StartDocker(), m.Import("docker", lab.ImageName))
	weave := usersWeave(t, m) + "/weave"
	documented := strings.Fields(codeBlock(t, testingPage+"#Requirements", "sh"))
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
