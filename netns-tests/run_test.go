package netnstests

import (
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// launch starts the operator's daemon.
func (o operator) launch(args ...string) {
	o.t.Helper()
	if o.user == nil {
		launch(o.t, o.host, args...)
	} else {
		userRun(o.t, o.user.Launch(args...))
	}
}

// until waits until a shell command succeeds.
func (o operator) until(line string) {
	o.t.Helper()
	eventually(o.t, settle, func() error {
		if r := o.try(line); r.RC != 0 {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
}

// Programs find each other by name across hosts, keep the caller's user and files, and leave nothing.
//
//	web ── host1 ══ host2 ── client
func TestRunProgram(t *testing.T) { // serial: it counts mounts
	area.In(t, area.Hosts)
	needs(t, "ping", "ip")
	asRootAndUser(t, 2, func(t *testing.T, o operator, l *lab.Lab) {
		if r := o.try("weave run -- echo ran"); r.RC != 7 || r.Stdout != "" || !strings.Contains(r.Stderr, "weave is not running") {
			t.Error(r)
		}
		other := rootOf(t, l.Hosts[1])
		other.launch()
		o.launch(l.Hosts[1].IP + ":6783")
		const own, machine = "id -u; id -g; pwd; grep CapEff /proc/self/status", "hostname; cat /etc/resolv.conf; wc -l </proc/mounts; ip route"
		o.prints("weave run --name me -- sh -c '"+own+"; hostname; touch made'; test -O made", o.does(own)+"\nme")
		o.prints("weave status dns", "")
		o.prints("weave run --addr 10.2.1.1/24 -- ip -o route get 192.0.2.1 | grep -o 'src [0-9.]*'", "src 10.2.1.1")
		o.passesSignals("weave run --")

		before := o.does(machine)
		web := o.idle("weave run --name web --")
		o.prints(machine, before)
		other.until("weave run -- sh -ec 'ping -4 -c 1 -W 1 web; ping -6 -c 1 -W 1 web'")
		o.does("weave stop")
		o.launch(l.Hosts[1].IP + ":6783")
		other.until("weave run -- ping -c 1 -W 1 web")
		must(t, web.Close(), kill(web.cmd.Process.Pid)) // the test must not keep the namespace alive
		web.gone()
		other.until(`test -z "$(weave dns-lookup web)"`)
	})
}

// A program reaches what its host reaches, with a daemon that has no --egress and a host that is not exposed. Its last data arrives.
func TestRunWayOut(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	needs(t, "python3")
	asRootAndUser(t, 2, func(t *testing.T, o operator, l *lab.Lab) {
		o.launch()
		echo, err := l.Hosts[1].EchoUDP("10.99.0.2:7")
		must(t, err)
		defer echo.Close()
		program := o.idle("weave run --")
		must(t, program.AskUDP("10.99.0.2:7", []byte("out"), soon))
		for _, addr := range []string{"10.99.0.2", "fd99::2"} {
			server := listens(t, l.Hosts[1].NS, net.JoinHostPort(addr, "5000"))
			const size = 8 << 20
			j := o.start(fmt.Sprintf(`weave run -- python3 -c 'import socket; socket.create_connection(("%s", 5000)).sendall(bytes(%d))'`, addr, size))
			must(t, server.(*net.TCPListener).SetDeadline(time.Now().Add(soon)))
			conn, err := server.Accept()
			if err != nil {
				t.Fatalf("%v: %v", err, j.wait())
			}
			n, err := io.Copy(io.Discard, conn)
			if conn.Close(); n != size || err != nil {
				t.Errorf("%s received %d of %d bytes: %v", addr, n, size, err)
			}
			good(t, j.wait())
		}
	})
}

// Published ports lead to the program. One that listens on its loopback stays closed to other hosts.
func TestRunPublishes(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	asRootAndUser(t, 2, func(t *testing.T, o operator, l *lab.Lab) {
		o.launch()
		program := o.idle("weave run -p 8888 -p 8080:80 -p 127.0.0.1:8081:80 -p 5353:53/udp --")
		for addr, serve := range map[string]func(string) (io.Closer, error){"127.0.0.1:8888": program.EchoTCP, ":80": program.EchoTCP, ":53": program.EchoUDP} {
			server, err := serve(addr)
			must(t, err)
			defer server.Close()
		}
		here, there, text := l.Hosts[0], l.Hosts[1], []byte("hello")
		must(t, here.AskTCP("127.0.0.1:8888", text, soon), here.AskTCP("[::1]:8888", text, soon), here.AskTCP("127.0.0.1:8081", text, soon),
			there.AskTCP("10.99.0.1:8080", text, soon), there.AskTCP("[fd99::1]:8080", text, soon), there.AskUDP("10.99.0.1:5353", text, soon))
		for _, addr := range []string{"10.99.0.1:8888", "10.99.0.1:8081"} {
			if there.AskTCP(addr, text, soon) == nil {
				t.Errorf("another host reaches %s", addr)
			}
		}
		bad(t, o.try("weave run -p 8888 -- true"), "another program listens there")
		program.wait()
		o.does("weave run -p 8888 -- true")
	})
}
