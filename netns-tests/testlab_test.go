package netnstests

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// These tests are about the command weave lab. The package lab is their harness, as everywhere.

// A testLab is a running weave lab, as its operator sees it from another terminal.
type testLab struct {
	operator
	*job
	name string
}

// startLab starts a lab that lasts until the test ends.
func (o operator) startLab(options string) testLab {
	o.t.Helper()
	l := testLab{operator: o, job: o.start("exec weave lab --json " + options + " -- cat")}
	var status labStatus
	must(o.t, json.Unmarshal([]byte(l.line()), &status))
	l.name = status.Name
	return l
}

// usersLab starts an ordinary user's lab on a new host.
func usersLab(t *testing.T, options string) testLab {
	t.Helper()
	return userOf(t, newLab(t, lab.Config{Hosts: 1}).Hosts[0]).startLab(options)
}

// do runs a command of weave lab that must succeed.
func (l testLab) do(command string) string {
	l.operator.t.Helper()
	return l.does("weave lab --name " + l.name + " " + command)
}

// node starts an idle process in a node.
func (l testLab) node(name string) idler {
	l.operator.t.Helper()
	return l.idle("weave lab --name " + l.name + " exec " + name)
}

type labLink struct {
	From, To                      string
	Cut                           bool
	Delay                         float64 `json:"delay_ms"`
	Loss                          float64 `json:"loss_percent"`
	Rate                          int64   `json:"rate_bits"`
	Flap                          float64 `json:"flap_ms"`
	Passed, Corrupted, Duplicated int
	Dropped                       struct{ Cut, Flap, Loss, Overflow, Reset int }
}

type labStatus struct {
	Name  string
	Seed  int
	Links []labLink
}

func (l testLab) link(from, to string) labLink {
	t := l.operator.t
	t.Helper()
	var status labStatus
	must(t, json.Unmarshal([]byte(l.do("status --json")), &status))
	for _, link := range status.Links {
		if link.From == from && link.To == to {
			return link
		}
	}
	t.Fatalf("the status has no link from %s to %s", from, to)
	return labLink{}
}

// A node has a name, one interface, routes and the names of all nodes. Its programs are the caller's, from inside the lab and from outside.
func TestLabNodes(t *testing.T) { // serial: it counts mounts
	area.In(t, area.Hosts)
	needs(t, "ip", "ping")
	asRootAndUser(t, 1, func(t *testing.T, o operator, _ *lab.Lab) {
		const own = `id -u; pwd; umask`
		o.write("look.sh", "#!/bin/sh\nset -e\n"+own+`
hostname; echo $WEAVE_LAB_NODE $WEAVE_LAB_NODES; ls /sys/class/net; getent hosts n5 tester | tr -s ' '
ip route get 239.1.2.3 | grep -o 'dev eth0 src [0-9.]*'
ping -c 1 n1 >/dev/null; ping -c 1 fd00:200::5 >/dev/null; ip link set eth0 mtu 1400; cat /proc/$$/comm`)
		want := o.does(own) + "\nn2\nn2 n1 n2 n3 n4 n5\neth0\nlo\n10.200.0.5 n5\n10.200.0.254 tester\ndev eth0 src 10.200.0.2\nlook.sh"
		const machine = "hostname; ip -o link; cat /etc/hosts /etc/resolv.conf; wc -l </proc/mounts; ls -A"
		before := o.does(machine)
		o.prints("weave lab --nodes 5 -- weave lab exec n2 ./look.sh", want)
		l := o.startLab("--nodes 5")
		o.prints("weave lab exec n2 ./look.sh", want)
		o.prints(machine, before)
		if r := l.wait(); r.RC != 0 || r.Stderr != "" {
			t.Error(r)
		}
		bad(t, o.try("weave lab status"), "no lab is running")
	})
}

func TestLabSignals(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	asRootAndUser(t, 1, func(t *testing.T, o operator, _ *lab.Lab) {
		o.passesSignals("weave lab --")
		o.startLab("")
		o.passesSignals("weave lab exec n1")
	})
}

// Under nohup a hangup ends neither the lab nor its command, and a node's program still gets the signal from a fault.
func TestLabUnderNohup(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	needs(t, "nohup")
	o := userOf(t, newLab(t, lab.Config{Hosts: 1}).Hosts[0])
	o.write("lab.yaml", "nodes: {a: {command: [sleep, 1000]}}")
	j := o.start("exec nohup weave lab --file lab.yaml -- sh -c 'echo; cat'")
	j.line()
	must(t, syscall.Kill(-j.cmd.Process.Pid, syscall.SIGHUP))
	o.does("weave lab kill a --signal HUP")
	o.until("weave lab logs --timeline | grep 'a exited with code 129'")
	good(t, j.wait())
}

// A script can read from its terminal again after an interactive shell in a lab.
func TestLabGivesTheTerminalBack(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	needs(t, "script", "bash")
	o := userOf(t, newLab(t, lab.Config{Hosts: 1}).Hosts[0])
	o.write("test.sh", "#!/bin/sh\nweave lab -- bash --norc -ic 'sleep 0; true'\nread word && echo got $word\n")
	j := o.start("exec script -qec ./test.sh /dev/null")
	fmt.Fprintln(j.stdin, "this")
	for !strings.Contains(j.line(), "got this") {
	}
	good(t, j.wait())
}

// However a lab ends, its processes end too, even one that has left its session.
func TestLabLeavesNothing(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	asRootAndUser(t, 1, func(t *testing.T, o operator, _ *lab.Lab) {
		for how, end := range map[string]func(testLab) error{
			"its command's exit": func(l testLab) error { return l.stdin.Close() },
			"kill -9":            func(l testLab) error { return kill(l.cmd.Process.Pid) },
			"kill -9 to all":     func(l testLab) error { return syscall.Kill(-l.cmd.Process.Pid, syscall.SIGKILL) },
		} {
			t.Logf("the lab ends because of: %s", how)
			l := o.startLab("--name again")
			stray, paused := o.idle("weave lab exec n1 setsid"), l.node("n2")
			l.do("pause n2")
			must(t, end(l))
			stray.gone()
			paused.gone()
			eventually(t, soon, func() error {
				if sockets := o.does("cat /proc/net/unix"); strings.Contains(sockets, "weave-lab") {
					return fmt.Errorf("the lab's socket remains:\n%s", sockets)
				}
				return nil
			})
		}
	})
}

// Labs are independent, and belong to their users.
func TestLabsSideBySide(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	a := usersLab(t, "--name a")
	b := a.startLab("--name b")
	bad(t, a.try("weave lab --name a -- true"), "a lab named a is running already")
	bad(t, a.try("weave lab cut n1"), "choose one of a, b with --name or WEAVE_LAB")
	a.does("WEAVE_LAB=a weave lab cut n1")
	b.do("exec n1 weave lab cut n2 n3")
	if !a.link("n1", "n2").Cut || b.link("n1", "n2").Cut || a.link("n2", "n3").Cut || !b.link("n2", "n3").Cut {
		t.Errorf("the cuts went to the wrong labs:\n%s\n%s", a.do("status"), b.do("status"))
	}
	if lab.Ordinary() { // all users are the same one
		return
	}
	other := userOf(t, a.host)
	bad(t, other.try("weave lab --name a heal"), "no lab named a is running for this user")
	needs(t, "python3")
	other.write("ask.py", fmt.Sprintf(`import socket
s = socket.socket(socket.AF_UNIX); s.connect("\0weave-lab/%d/a")
try: s.sendall(b'{"Status":true}'); print(s.recv(100) or "refused")
except OSError: print("refused")`, a.user.UID))
	other.prints("python3 ask.py", "refused")
}

// kill and pause reach all processes that were started in a node, whatever they did next.
func TestLabKillAndPause(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	needs(t, "unshare", "setsid", "prlimit")
	l := usersLab(t, "")
	one, other := l.node("n1"), l.idle("weave lab exec n1 weave lab exec n2")
	inN1 := []idler{one}
	for _, prefix := range []string{
		"unshare -Urnumi setsid -f", // it leaves its parent too
		"prlimit --locks=unlimited: unshare -n setsid -f",
		"weave lab --name inner --",
	} {
		inN1 = append(inN1, l.idle("weave lab exec n1 "+prefix))
	}
	states := func(want string) {
		t.Helper()
		for _, p := range inN1 {
			if got := strings.ReplaceAll(p.state()+","+other.state(), "R", "S"); got != want {
				t.Errorf("%v and n2's process are in the states %s, want %s", p.cmd.Args, got, want)
			}
		}
	}
	l.do("pause n1")
	states("T,S")
	bad(t, l.try("weave lab kill n1 --signal TERM"), "n1 is paused")
	bad(t, l.try("weave lab exec n1 true"), "n1 is paused: 'weave lab resume n1'")
	l.do("resume n1")
	states("S,S")
	l.do("pause n1")
	l.do("kill n1")
	states(",S")
	if r := one.wait(); r.RC != 137 {
		t.Error(r)
	}
	l.prints("weave lab exec n1 hostname", "n1")
	bad(t, l.try("weave lab kill n2 tester"), "the tester runs the lab's command")
	states(",S")
}

// The best of a few starts counts, because other tests share the machine.
func TestLabStartsQuickly(t *testing.T) { // serial: it measures time
	area.In(t, area.Hosts)
	needs(t, "ping")
	o := userOf(t, newLab(t, lab.Config{Hosts: 1}).Hosts[0])
	for nodes, limit := range map[int]time.Duration{3: 500 * time.Millisecond, 100: 10 * time.Second} {
		eventually(t, settle, func() error {
			start := time.Now()
			j := o.start(fmt.Sprintf("weave lab --nodes %d -- sh -c 'echo; weave lab exec n1 ping -c 1 n%[1]d'", nodes))
			j.line()
			took := time.Since(start)
			good(t, j.wait())
			if t.Logf("%d nodes start in %v", nodes, took); took > limit {
				return fmt.Errorf("%d nodes took %v, want at most %v", nodes, took, limit)
			}
			return nil
		})
	}
}

// A lab names everything that the machine lacks, and does not run its command.
func TestLabSaysWhatIsMissing(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	needs(t, "unshare", "setpriv")
	o := userOf(t, newLab(t, lab.Config{Hosts: 1}).Hosts[0])
	r := o.try(`unshare -Urm sh -ec 'echo 0 >/proc/sys/user/max_user_namespaces; mount -t tmpfs none /dev/net
exec setpriv --bounding-set=-all weave lab -- echo ran'`)
	bad(t, r, "user namespaces are switched off. An administrator allows them with:\n  sysctl -w user.max_user_namespaces=15000")
	bad(t, r, "--device /dev/net/tun")
	if r.Stdout != "" {
		t.Error(r)
	}
}

// A capture holds what a node sent and what reached it.
func TestLabCaptures(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	needs(t, "tcpdump", "ping")
	l := usersLab(t, "--pcap out/caps")
	l.do("exec n1 ping -c 1 n2")
	l.do("cut n1 n2")
	l.do("exec n1 ping -c 1 -W 0.1 n2 || true")
	must(t, kill(l.cmd.Process.Pid))
	l.wait()
	for node, want := range map[string]string{"n1": "request reply request", "n2": "request reply", "n3": ""} {
		l.prints("tcpdump -nr out/caps/"+node+".pcap icmp >seen && grep -o 'request\\|reply' seen | xargs", want)
	}
}

// Hosts run weave. They punch holes through NAT that keeps ports, and need a relay otherwise.
//
//	h2 ── cone ──┐
//	h3 ── cone ──┼── h1
//	h4 ── symmetric
func TestLabHosts(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	needs(t, "ping")
	l := usersLab(t, "--hosts 4 --nat h2,h3 --symmetric-nat h4")
	l.idle("weave lab exec h2 weave run --name web --")
	for host, path := range map[string]string{"h1": "direct", "h3": "direct", "h4": "relayed via"} {
		eventually(t, settle, func() error {
			r := l.try(fmt.Sprintf("weave lab exec %s sh -ec 'weave run -- ping -c 1 -W 1 $(weave dns-lookup web); weave status connections' | grep '(h2).* %s '", host, path))
			if r.RC != 0 {
				return fmt.Errorf("%v\n%s", r, l.do("exec "+host+" weave status connections"))
			}
			return nil
		})
	}
	if r := l.try("weave lab exec h1 ping -c 1 -W 0.2 h2"); r.RC != 1 {
		t.Errorf("a router answers strangers: %v", r)
	}
	l.do("restart h3")
	l.until("weave lab exec h3 weave dns-lookup web | grep .")
	if left, _ := filepath.Glob(l.dir + "/*"); len(left) != 1 {
		t.Errorf("the hosts wrote into the user's directories: %v", left)
	}
	if _, err := os.Stat("/run/weave-state"); err == nil {
		t.Error("the hosts wrote into the machine's /run")
	}
}
