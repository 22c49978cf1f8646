package netnstests

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	mdns "github.com/miekg/dns"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// The queries of a process follow the daemon's life, with and without root. Its own server runs in its namespace, and denies all names.
func TestQueriesFollowTheDaemon(t *testing.T) {
	area.In(t, area.Long, area.Kernel)
	t.Parallel()
	needs(t, "nft")
	for _, who := range []string{"root", "user"} {
		t.Run(who, func(t *testing.T) {
			t.Parallel()
			h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
			u := newUser(t, h)
			weave, start := u.Weave, func() { userRun(t, u.Launch()) }
			if who == "root" {
				weave, start = h.Weave, func() { launch(t, h) }
			}
			start()
			b, err := u.NewBox()
			must(t, err)
			pid := strconv.Itoa(b.PID)
			attach := func() { userRun(t, weave("attach", "--name", "web", "10.2.1.1/24", pid)) }
			attach()
			const own, theirs = "127.0.0.53", mdns.RcodeNotAuth
			serveCode(t, b.NS, own, theirs)
			checkBy := func(when string, want map[string]int, networks ...string) {
				t.Helper()
				for name, rcode := range want {
					for _, network := range networks {
						if m, err := query(b.NS, network, own, name, mdns.TypeA); err != nil || m.Rcode != rcode {
							t.Errorf("%s, %s by %s: %v, %v; want the code %d", when, name, network, m, err, rcode)
						}
					}
				}
			}
			check := func(when string, want map[string]int) {
				t.Helper()
				checkBy(when, want, "udp", "tcp")
			}
			with := map[string]int{"web.": 0, "web.weave.": 0, "db.weave.local.": mdns.RcodeNameError, "db.": theirs, "example.com.": theirs}
			without := map[string]int{"web.": theirs, "example.com.": theirs}
			check("at first", with)
			nameAt(t, b.NS, "192.0.2.53", "web.", "10.2.1.1") // it has no route there
			if _, err := query(b.NS, "tcp", "127.0.0.54", "web.", mdns.TypeA); !errors.Is(err, unix.ECONNREFUSED) {
				t.Errorf("a connection to a server that is not there: %v", err)
			}
			many := []string{"dns-add"} // too many for UDP
			for i := range 40 {
				many = append(many, fmt.Sprint("10.2.1.", 100+i))
			}
			userRun(t, weave(append(many, "-h", "many")...))
			_, _ = query(b.NS, "udp", "127.0.0.54", "many.", mdns.TypeA)
			if m, err := query(b.NS, "tcp", "127.0.0.54", "many.", mdns.TypeA); err != nil || len(m.Answer) != 40 {
				t.Errorf("the connection after a truncated answer: %v, %v", m, err)
			}
			system(t, b.NS, "nft", "flush", "ruleset")
			check("after a flush", with)

			// A query that meets no daemon waits for the next one if it may be for weave, as any by TCP may. Others pass.
			ask := func() *mdns.Conn {
				var c *mdns.Conn
				must(t, b.Do(func() (err error) { c, err = mdns.Dial("udp", own+":53"); return err }))
				t.Cleanup(func() { c.Close() })
				must(t, c.WriteMsg(new(mdns.Msg).SetQuestion("web.", mdns.TypeA)), c.SetReadDeadline(time.Now().Add(settle)))
				return c
			}
			userRun(t, weave("stop"))
			waiting := ask()
			var streamed *mdns.Msg
			connected := make(chan error, 1)
			go func() {
				connected <- b.Do(func() (err error) {
					patient := mdns.Client{Net: "tcp", Timeout: settle}
					streamed, _, err = patient.Exchange(new(mdns.Msg).SetQuestion("web.", mdns.TypeA), own+":53")
					return err
				})
			}()
			checkBy("during a restart", map[string]int{"example.com.": theirs}, "udp")
			start()
			if err := <-connected; err != nil || !slices.Equal(addresses(streamed), []string{"10.2.1.1"}) {
				t.Errorf("the connection during a restart: %v, %v", streamed, err)
			}
			if m, err := waiting.ReadMsg(); err != nil || !slices.Equal(addresses(m), []string{"10.2.1.1"}) {
				t.Errorf("the query during a restart: %v, %v", m, err)
			}
			check("after a restart", with)
			userRun(t, weave("stop"))
			if m, err := ask().ReadMsg(); err != nil || m.Rcode != theirs {
				t.Errorf("the query after a stop: %v, %v", m, err)
			}
			if m, err := query(b.NS, "udp", own, "web.WeaVe.locaL.", mdns.TypeA); err != nil || m.Rcode != mdns.RcodeNameError {
				t.Errorf("a name in the domain after a stop: %v, %v", m, err)
			}
			checkBy("after a stop", map[string]int{"example.com.": theirs, "notweave.local.": theirs}, "udp")
			clean := func(commands ...string) {
				t.Helper()
				eventually(t, soon, func() error {
					if left := system(t, b.NS, "sh", "-c", strings.Join(commands, ";")); strings.Contains(left, "weave-names") || strings.Contains(left, "53053") {
						return fmt.Errorf("the namespace has %s", left)
					}
					return nil
				})
			}
			start()
			check("after a launch", with)
			must(t, h.KillAll())
			clean("nft list tables")
			check("after a crash", without)

			start()
			userRun(t, weave("detach", "10.2.1.1/24", pid))
			clean("nft list tables", "ip rule")
			attach()
			check("after another attach", with)
			userRun(t, weave("attach", "--without-dns", "10.2.1.1/24", pid))
			clean("nft list tables", "ip rule")

			// A queue does not keep its namespace alive.
			brief, err := u.NewBox()
			must(t, err)
			userRun(t, weave("attach", strconv.Itoa(brief.PID)))
			must(t, brief.Close())
			prints(t, "^1$", weave, "report", "-f", "{{.Containers}}")
		})
	}
}

// The first query by TCP after an attachment passes, although the kernel still remembers connections that were diverted before it.
func TestQueriesReusePorts(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	launch(t, h)
	u := newUser(t, h)
	c, err := u.NewBox()
	must(t, err)
	pid := strconv.Itoa(c.PID)
	const own = "127.0.0.53"
	serveCode(t, c.NS, own, mdns.RcodeNotAuth)
	must(t, c.Sysctl("net/ipv4/ip_local_port_range", "40000 40030"), c.Sysctl("net/ipv4/tcp_max_tw_buckets", "0"))
	for round := range 8 {
		run(t, h, "attach", "--name", "web", "10.2.1.1/24", pid)
		if m, err := query(c.NS, "tcp", own, "example.com.", mdns.TypeA); err != nil || m.Rcode != mdns.RcodeNotAuth {
			t.Errorf("after attachment %d: %v, %v; want the answer of the container's server", round+1, m, err)
		}
		for range 8 {
			if m, err := query(c.NS, "tcp", own, "web.", mdns.TypeA); err != nil || len(m.Answer) != 1 {
				t.Fatalf("after attachment %d: %v, %v; want weave's answer", round+1, m, err)
			}
		}
		run(t, h, "detach", "10.2.1.1/24", pid)
	}
}

// Connections from one port to two servers meet at weave's listener, where the kernel gives the second another port.
func TestQueriesShareAPort(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	launch(t, h)
	c, err := newUser(t, h).NewBox()
	must(t, err)
	run(t, h, "attach", "10.2.1.1/24", strconv.Itoa(c.PID))
	reuse := func(_, _ string, raw syscall.RawConn) error {
		return raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEADDR, 1) })
	}
	for server, rcode := range map[string]int{"127.0.0.53": mdns.RcodeNotAuth, "127.0.0.54": mdns.RcodeNotZone, "[::1]": mdns.RcodeYXDomain} {
		serveCode(t, c.NS, server, rcode)
		var conn net.Conn
		must(t, c.Do(func() (err error) {
			conn, err = (&net.Dialer{LocalAddr: &net.TCPAddr{Port: 5300}, Control: reuse, Timeout: soon}).Dial("tcp", server+":53")
			return err
		}))
		defer conn.Close()
		if m, _, err := exchangeOn(conn, forA(outsideName)); err != nil || m.Rcode != rcode {
			t.Errorf("%s: %v, %v; want the code %d", server, m, err, rcode)
		}
	}
}

// serveCode runs a name server in a namespace that answers every query with a code.
func serveCode(t *testing.T, n *lab.NS, at string, rcode int) {
	t.Helper()
	var packets net.PacketConn
	must(t, n.Do(func() (err error) { packets, err = net.ListenPacket("udp", at+":53"); return err }))
	handle := mdns.HandlerFunc(func(w mdns.ResponseWriter, q *mdns.Msg) { _ = w.WriteMsg(new(mdns.Msg).SetRcode(q, rcode)) })
	t.Cleanup(func() { packets.Close() })
	streams := listens(t, n, at+":53")
	go func() { _ = mdns.ActivateAndServe(nil, packets, handle) }()
	go func() { _ = mdns.ActivateAndServe(streams, nil, handle) }()
}
