package netnstests

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// says waits until the job's standard error has a text.
func (j *job) says(text string) {
	j.t.Helper()
	eventually(j.t, settle, func() error {
		if said, _ := os.ReadFile(j.stderr); !strings.Contains(string(said), text) {
			return fmt.Errorf("%s has not said %q, but: %s", j.cmd.Args, text, said)
		}
		return nil
	})
}

// capturing starts `weave capture`, and waits until it runs.
func (o operator) capturing(args string) *job {
	o.t.Helper()
	j := o.start("exec weave capture " + args)
	j.says("Capturing")
	return j
}

// endsWith waits for a job that must succeed, and checks that its standard error has a text.
func (j *job) endsWith(text string) lab.Result {
	j.t.Helper()
	r := j.wait()
	if r.RC != 0 || !strings.Contains(r.Stderr, text) {
		j.t.Fatalf("want %q: %v", text, r)
	}
	return r
}

// interrupted is like endsWith after Ctrl-C.
func (j *job) interrupted(text string) lab.Result {
	j.t.Helper()
	must(j.t, j.cmd.Process.Signal(syscall.SIGINT))
	return j.endsWith(text)
}

// tsharkReads checks some fields of all packets in a file.
func (o operator) tsharkReads(file, fields string, want ...string) {
	o.t.Helper()
	r := o.try("tshark -r " + file + " -N n -o nameres.use_external_name_resolver:false -T fields -E separator='|' -e " + strings.ReplaceAll(fields, " ", " -e "))
	if got := strings.Split(strings.TrimSpace(r.Stdout), "\n"); r.RC != 0 || !slices.Equal(got, want) {
		o.t.Errorf("want\n%s\ngot %v", strings.Join(want, "\n"), r)
	}
}

// awaitPackets waits until a running capture has written so many packets to a file.
func (o operator) awaitPackets(file string, n int) {
	o.t.Helper()
	eventually(o.t, settle, func() error {
		if data, _ := os.ReadFile(filepath.Join(o.dir, file)); strings.Count(string(data), " -> ") < n {
			return fmt.Errorf("%s has fewer than %d packets: %q", file, n, data)
		}
		return nil
	})
}

// refusesCapture checks that a capture fails with a text, and writes nothing.
func (o operator) refusesCapture(args, text string) {
	o.t.Helper()
	if r := o.try("weave capture " + args); r.RC != 1 || r.Stdout != "" || !strings.Contains(r.Stderr, text) {
		o.t.Errorf("want %q: %v", text, r)
	}
}

// capturesEnd waits until a daemon's log shows that all its captures have ended.
func (o operator) capturesEnd() {
	o.t.Helper()
	eventually(o.t, settle, func() error {
		if log := o.does("weave log"); strings.Count(log, "a capture starts") != strings.Count(log, "a capture has ended") {
			return fmt.Errorf("a capture still runs:\n%s", log)
		}
		return nil
	})
}

// TestCapture has web and cache on root's h1, db on a user's h2, which allows captures, and mail on root's h3.
func TestCapture(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	needs(t, "tshark", "capinfos", "tcpdump")
	const webIP, cacheIP, dbIP, mailIP, lateIP, hostIP = "10.2.0.1", "10.2.0.2", "10.2.0.3", "10.2.0.4", "10.2.0.5", "10.2.0.6"
	l := newLab(t, lab.Config{Hosts: 3})
	root, user, third := rootOf(t, l.Hosts[0]), userOf(t, l.Hosts[1]), rootOf(t, l.Hosts[2])
	launch(t, root.host, "--nickname", "h1")
	good(t, user.user.Launch("--nickname", "h2", "--allow-capture", root.host.IP))
	launch(t, third.host, "--nickname", "h3", root.host.IP)
	named := func(t *testing.T, h *lab.Host, name, ip string) *lab.Container {
		c, err := h.NewContainer()
		must(t, err)
		run(t, h, "attach", "--name", name, ip+"/24", c.Path())
		return c
	}
	web, _, _ := named(t, root.host, "web", webIP), named(t, root.host, "cache", cacheIP), named(t, third.host, "mail", mailIP)
	db, err := user.user.NewBox()
	must(t, err)
	user.does(fmt.Sprintf("weave attach --name db %s/24 %d", dbIP, db.PID))
	run(t, root.host, "expose", hostIP+"/24")
	for _, ip := range []string{cacheIP, dbIP, mailIP, hostIP} {
		pings(t, web, ip, settle)
	}
	ping := func(t *testing.T, from *lab.NS, ip string) {
		t.Helper()
		_, err := from.Ping(ip, 56, soon)
		must(t, err)
	}
	step := func(name string, test func(t *testing.T, root, user operator)) {
		t.Run(name, func(t *testing.T) {
			root, user := root, user
			root.t, user.t = t, t
			test(t, root, user)
			root.capturesEnd()
			user.capturesEnd()
		})
	}

	step("a local container", func(t *testing.T, root, user operator) {
		ofRoot, ofUser := root.capturing("web -w web.pcapng icmp and host db"), user.capturing("db -c 2 -s 60 icmp >db.pcapng")
		ping(t, web.NS, cacheIP)
		ping(t, web.NS, dbIP)
		root.awaitPackets("web.pcapng", 2)
		ofRoot.interrupted("2 packets captured, 0 dropped")
		ofUser.endsWith("2 packets captured, 0 dropped")
		const fields = "frame.interface_name frame.packet_flags_direction frame.cap_len frame.len icmp.type ip.src_host frame.comment"
		root.tsharkReads("web.pcapng", fields, "web@h1|0x00000002|98|98|8|web@h1|web@h1 -> db@h2", "web@h1|0x00000001|98|98|0|db@h2|db@h2 -> web@h1")
		user.tsharkReads("db.pcapng", fields, "db@h2|0x00000001|60|98|8|web@h1|web@h1 -> db@h2", "db@h2|0x00000002|60|98|0|db@h2|db@h2 -> web@h1")
		root.prints("capinfos -I web.pcapng | grep -o 'Filter.*'; stat -c %a web.pcapng", "Filter string = icmp and host db\n600")
	})

	step("refusals", func(t *testing.T, root, user operator) {
		user.refusesCapture("web", "h1 does not allow captures from other hosts; run 'weave capture --allow 1h' there")
		root.refusesCapture("nosuch", `no container is called "nosuch"`)
		root.refusesCapture("web -w /nosuch/file", "cannot write the capture")
		root.refusesCapture("db -w web.pcapng port http", "invalid filter: expected a port")
		root.does("test -s web.pcapng")
		root.does(`weave log | grep -q 'a capture is refused.*by=h2'`)
	})

	step("a live pipe from another host", func(t *testing.T, root, user operator) {
		j := root.start("weave capture db icmp | tshark -l -i - -T fields -e frame.comment")
		j.says("Capturing on db@h2")
		ping(t, web.NS, dbIP)
		if got := j.line() + ", " + j.line(); got != "web@h1 -> db@h2, db@h2 -> web@h1" {
			t.Errorf("tshark printed %q", got)
		}
		user.does(`weave log | grep -q 'a capture starts.*by=h1.*filter=icmp'`)
		must(t, syscall.Kill(-j.cmd.Process.Pid, syscall.SIGINT))
		j.says("2 packets captured")
	})

	step("a hangup under nohup", func(t *testing.T, root, _ operator) {
		j := root.start("exec nohup weave capture web -w nohup.pcapng icmp")
		j.says("Capturing")
		must(t, j.cmd.Process.Signal(syscall.SIGHUP))
		must(t, lab.Steadily(time.Second, func() error {
			if said, _ := os.ReadFile(j.stderr); strings.Contains(string(said), "captured") {
				return fmt.Errorf("the capture has ended: %s", said)
			}
			return nil
		}))
		ping(t, web.NS, cacheIP)
		root.awaitPackets("nohup.pcapng", 2)
		j.interrupted("2 packets captured")
	})

	step("the reader leaves a quiet capture", func(t *testing.T, root, _ operator) {
		if r := root.start("weave capture db port 9 | head -c 4").endsWith("0 packets captured"); r.Stdout != "\n\r\r\n" {
			t.Errorf("no header: %v", r)
		}
	})

	step("all hosts", func(t *testing.T, root, user operator) {
		root.does("weave capture --allow 10m")
		once, twice := user.capturing("all -w once.pcapng icmp"), root.capturing("all --both-ends -w twice.pcapng icmp")
		once.says("WARNING: h3 does not allow captures")
		for _, ip := range []string{cacheIP, hostIP, mailIP} {
			ping(t, web.NS, ip)
		}
		ping(t, db.NS, webIP)
		root.awaitPackets("twice.pcapng", 14)
		user.awaitPackets("once.pcapng", 8)
		twice.interrupted("14 packets captured")
		root.does("weave capture --allow 0")
		once.says("WARNING: h1 does not allow captures")
		once.interrupted("8 packets captured")
		user.does("tshark -r once.pcapng -T fields -E separator='|' -e frame.interface_name -e frame.comment 2>/dev/null | LC_ALL=C sort >once")
		user.prints("cat once", "cache@h1|cache@h1 -> web@h1\ndb@h2|db@h2 -> web@h1\nh1|h1 -> web@h1\nweb@h1|mail@h3 -> web@h1\n"+
			"web@h1|web@h1 -> cache@h1\nweb@h1|web@h1 -> db@h2\nweb@h1|web@h1 -> h1\nweb@h1|web@h1 -> mail@h3")
	})

	step("containers start and end", func(t *testing.T, root, user operator) {
		ofHost := root.capturing("h1 -c 2 -w late.pcapng icmp")
		late := named(t, root.host, "late", lateIP)
		ofLate := root.capturing("late -w /dev/null")
		ping(t, late.NS, dbIP)
		ofHost.endsWith("2 packets captured")
		root.tsharkReads("late.pcapng", "frame.interface_name frame.comment", "late@h1|late@h1 -> db@h2", "late@h1|db@h2 -> late@h1")
		must(t, late.Close())
		ofLate.endsWith("the container has ended")

		box, err := user.user.NewBox()
		must(t, err)
		user.does(fmt.Sprintf("weave attach --name brief 10.2.0.7/24 %d", box.PID))
		ofBox := user.capturing("brief -w /dev/null")
		must(t, box.Close())
		ofBox.endsWith("the container has ended")
		eventually(t, settle, func() error { // its port ends only with its namespace
			if ps := root.does("weave ps"); strings.Contains(ps, lateIP) {
				return fmt.Errorf("the namespace lives on:\n%s", ps)
			}
			return nil
		})
	})

	step("limits", func(t *testing.T, root, _ operator) {
		root.start("weave capture db --for 100ms -w time.pcapng").endsWith("time limit")
		j := root.capturing("web --size 300kB -w size.pcapng tcp")
		_, err := lab.Transfer(web.NS, db.NS, dbIP+":7001", 2<<20, settle)
		must(t, err)
		j.endsWith("size limit")
		if info, err := os.Stat(filepath.Join(root.dir, "size.pcapng")); err != nil || info.Size() > 300e3 || info.Size() < 100e3 {
			t.Errorf("the file: %+v, %v", info, err)
		}
		for _, file := range []string{"size.pcapng", "time.pcapng"} {
			root.does("unshare -U tcpdump -nr - <" + file + " >/dev/null 2>&1") // as root it changes its user, which a user's lab forbids
		}
	})

	step("a stalled reader", func(t *testing.T, root, _ operator) {
		j := root.capturing("web --size 0 --for 1m tcp") // nobody reads its output yet
		_, err := lab.Transfer(web.NS, db.NS, dbIP+":7002", 64<<20, time.Minute)
		must(t, err)
		r := j.interrupted("faster than they were read")
		if len(r.Stdout) > 32<<20 {
			t.Errorf("%d bytes were buffered", len(r.Stdout))
		}
		counts := regexp.MustCompile(`(\d+) packets captured, (\d+) dropped`).FindStringSubmatch(r.Stderr)
		dropped, _ := strconv.ParseUint(counts[2], 10, 64)
		if tail := r.Stdout[len(r.Stdout)-28:]; dropped == 0 || tail[:2] != string([]byte{byte(dropped), byte(dropped >> 8)}) {
			t.Errorf("%s, but the statistics end in %x", counts[0], tail)
		}
		root.write("stalled.pcapng", r.Stdout)
		root.prints("capinfos -TrcM stalled.pcapng | cut -f2", counts[1])
	})
}

// TestCaptureDocker captures in a network of Docker's, whose interfaces the engine moves and names.
func TestCaptureDocker(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m := dockers(t, 1)[0]
	good(t, m.Docker("network", "create", "-d", "weavemesh", "back"))
	good(t, m.Docker("run", "-d", "--name", "db", "--net", "back", lab.ImageName))
	good(t, m.Docker("run", "-d", "--name", "web", "--net", "back", lab.ImageName, "ping", "db"))
	file := good(t, m.Weave("capture", "db", "-c", "2", "--for", "30s", "icmp and host web"))
	for _, want := range []string{`db@\S+ ethwe0`, `web@\S+ -> db@`, `db@\S+ -> web@`} {
		if !regexp.MustCompile(want).MatchString(file) {
			t.Errorf("no %s in %q", want, file)
		}
	}
}
