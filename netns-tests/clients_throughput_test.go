//go:build scale

package netnstests

import (
	"crypto/ecdh"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// streams is one TCP connection from each namespace of from to the party to.
type streams struct {
	from []*lab.NS
	to   party
}

// Measures the total TCP throughput between 20 wireguard-go clients of one host and a container there, beside that of two wireguard-go
// peers with the same MTU. The peers count with one stream or 20, whichever is faster. The test fails if the median ratio of a direction is
// below 0.8. It also shows what 20 clients get from wireguard-go as their server, since the clients share the machine's processors with it.
// The machine should otherwise be idle: WEAVE_ROUNDS=5.
func TestClientThroughput(t *testing.T) {
	area.In(t, area.Long)
	const clients, target = 20, 0.8
	rounds, err := strconv.Atoi(os.Getenv("WEAVE_ROUNDS"))
	if err != nil || rounds < 1 {
		t.Fatal("say how many: WEAVE_ROUNDS=5")
	}
	for _, kind := range []string{"root", "user"} {
		t.Run(kind, func(t *testing.T) {
			n := newClientNet(t, kind, "--password", "word")
			weave := streams{to: n.parties["web1"]}
			var mtu uint16
			for i := range clients {
				c := n.connect(t, n.gates[0], fmt.Sprint("client", i))
				weave.from, mtu = append(weave.from, c.NS), c.config.MTU
			}
			hub := wireGuardHub(t, n.Lab, clients, mtu)
			one := wireGuardHub(t, n.Lab, 1, mtu)
			many := streams{slices.Repeat(one.from, clients), one.to}
			for _, direction := range []string{"from clients", "to clients"} {
				var rates [4][]float64
				var ratios []float64
				for round := range rounds {
					for i, s := range []streams{weave, one, many, hub} {
						rates[i] = append(rates[i], s.measure(t, direction == "to clients"))
					}
					ratios = append(ratios, rates[0][round]/max(rates[1][round], rates[2][round]))
				}
				t.Logf("%s, Gb/s: weave %.2f; two peers %.2f with one stream, %.2f with %d; wireguard-go as the server %.2f",
					direction, middle(rates[0]), middle(rates[1]), middle(rates[2]), clients, middle(rates[3]))
				ratio := middle(ratios)
				t.Logf("%s: ratios to two peers %.2f, median %.2f", direction, ratios, ratio)
				if !(ratio >= target) { // also if nothing passed
					t.Errorf("%s: the ratio is below %.1f", direction, target)
				}
			}
		})
	}
}

// wireGuardHub connects clients to one more wireguard-go, each on a device of its own.
func wireGuardHub(t *testing.T, l *lab.Lab, clients int, mtu uint16) streams {
	t.Helper()
	newKey := func() *ecdh.PrivateKey {
		key, err := ecdh.X25519().GenerateKey(rand.Reader)
		must(t, err)
		return key
	}
	start := func(key *ecdh.PrivateKey, ip string, c lab.WGConfig) (*lab.Device, *lab.Tunnel) {
		d, err := l.NewDevice()
		must(t, err)
		c.PrivateKey, c.ListenPort, c.MTU = key.Bytes(), 51820, mtu
		c.Addresses = []netip.Prefix{netip.MustParsePrefix(ip + "/32")}
		c.AllowedIPs = []netip.Prefix{netip.MustParsePrefix("10.5.0.0/24")}
		tunnel, err := d.StartTunnel(c)
		must(t, err)
		t.Cleanup(func() { must(t, tunnel.Close()) })
		return d, tunnel
	}
	hubKey, key := newKey(), newKey()
	hub, tunnel := start(hubKey, "10.5.0.254", lab.WGConfig{PublicKey: key.PublicKey().Bytes()})
	s := streams{to: party{ns: hub.NS, ip: "10.5.0.254"}}
	for i := range clients {
		ip := fmt.Sprint("10.5.0.", i+1)
		system(t, hub.NS, "wg", "set", tunnel.Dev, "peer", base64.StdEncoding.EncodeToString(key.PublicKey().Bytes()), "allowed-ips", ip+"/32")
		d, _ := start(key, ip, lab.WGConfig{PublicKey: hubKey.PublicKey().Bytes(), Endpoint: hub.IP + ":51820"})
		reaches(t, d.NS, s.to.ip)
		s.from, key = append(s.from, d.NS), newKey()
	}
	return s
}

// measure returns the Gb/s that arrive in two seconds, after a first second that does not count.
func (s streams) measure(t *testing.T, reverse bool) float64 {
	t.Helper()
	l := listens(t, s.to.ns, s.to.ip+":0")
	defer l.Close()
	var arrived atomic.Int64
	var running sync.WaitGroup
	defer running.Wait()
	var pairs [][2]net.Conn
	for _, from := range s.from {
		sender, err := from.Dial(l.Addr().String(), soon)
		must(t, err)
		defer abort(sender)
		receiver, err := l.Accept()
		must(t, err)
		defer abort(receiver)
		if reverse {
			sender, receiver = receiver, sender
		}
		raw, err := sender.(*net.TCPConn).SyscallConn()
		must(t, err)
		must(t, raw.Control(func(fd uintptr) { // a kernel without CUBIC keeps its default
			_ = unix.SetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION, "cubic")
		}))
		pairs = append(pairs, [2]net.Conn{sender, receiver})
	}
	for _, pair := range pairs {
		running.Go(func() {
			for buf := make([]byte, 128<<10); ; {
				if _, err := pair[0].Write(buf); err != nil {
					return
				}
			}
		})
		running.Go(func() {
			for buf := make([]byte, 128<<10); ; {
				size, err := pair[1].Read(buf)
				if arrived.Add(int64(size)); err != nil {
					return
				}
			}
		})
	}
	<-time.After(time.Second)
	began, before := time.Now(), arrived.Load()
	<-time.After(2 * time.Second)
	return lab.Transferred{Bytes: arrived.Load() - before, Took: time.Since(began)}.Gbps()
}

// abort closes a connection without sending what is queued, which would burden the next measurement.
func abort(c net.Conn) {
	_ = c.(*net.TCPConn).SetLinger(0)
	c.Close()
}
