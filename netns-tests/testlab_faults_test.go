package netnstests

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// A wire sends numbered datagrams from one node to another, and records when the receiver's kernel got each.
type wire struct {
	t   *testing.T
	out net.Conn

	mu      sync.Mutex
	sent    int
	arrived []arrival
}

type arrival struct {
	number   int
	sent, at time.Time
}

func newWire(t *testing.T, from, to *lab.NS, addr string) *wire {
	t.Helper()
	w := &wire{t: t}
	var in *net.UDPConn
	must(t, to.Do(func() error {
		c, err := net.ListenPacket("udp", ":0")
		in, _ = c.(*net.UDPConn)
		return err
	}))
	t.Cleanup(func() { in.Close() })
	raw, err := in.SyscallConn()
	must(t, err, in.SetReadBuffer(4<<20), raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_TIMESTAMPNS, 1) }))
	w.out, err = from.DialUDP(net.JoinHostPort(addr, fmt.Sprint(in.LocalAddr().(*net.UDPAddr).Port)))
	must(t, err)
	t.Cleanup(func() { w.out.Close() })
	go func() {
		b, oob := make([]byte, 2000), make([]byte, 64)
		for {
			if _, _, _, _, err := in.ReadMsgUDP(b, oob); err != nil {
				return
			}
			word := func(b []byte, i int) int64 { return int64(binary.NativeEndian.Uint64(b[8*i:])) }
			stamp := oob[unix.CmsgLen(0):]
			w.mu.Lock()
			w.arrived = append(w.arrived, arrival{int(word(b, 0)), time.Unix(0, word(b, 1)), time.Unix(word(stamp, 0), word(stamp, 1))})
			w.mu.Unlock()
		}
	}()
	return w
}

// send sends n datagrams, in bursts that follow each other after gap.
func (w *wire) send(n, burst int, gap time.Duration) {
	tick := time.NewTicker(gap)
	defer tick.Stop()
	for i := range n {
		if i%burst == 0 {
			<-tick.C
		}
		b := binary.NativeEndian.AppendUint64(nil, uint64(w.sent))
		_, _ = w.out.Write(binary.NativeEndian.AppendUint64(b, uint64(time.Now().UnixNano()))) // the receiver's count shows a failure
		w.sent++
	}
}

// await waits until exactly n datagrams have arrived, and returns them.
func (w *wire) await(n int) (got []arrival) {
	w.t.Helper()
	eventually(w.t, soon, func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if got = slices.Clone(w.arrived); len(got) != n {
			return fmt.Errorf("%d datagrams arrived, want %d", len(got), n)
		}
		return nil
	})
	return got
}

// Nothing of any protocol passes a cut, and everything passes within each side and to the tester.
//
//	n1 ── n2 ─╳─ n3
func TestLabCut(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := usersLab(t, "")
	n1, n2, n3, tester := l.node("n1"), l.node("n2"), l.node("n3"), l.node("tester")
	tcp := hold(t, n1.NS, n3.NS, "10.200.0.3:7")
	tcp.asks(t, soon)
	taps := map[*lab.NS]*lab.Tap{}
	talk := func(marker string, from, to *lab.NS, n int) {
		t.Helper()
		for _, addr := range []string{"10.200.0.%d:9", "[fd00:200::%d]:9", "239.1.2.%d:9", "10.200.0.255:%d"} {
			must(t, from.Send("eth0", fmt.Sprintf(addr, n), marker))
		}
		must(t, taps[from].Send(lab.Frame(net.HardwareAddr{2, 9, 9, 9, 9, 9}, net.HardwareAddr{2, 8, 8, 8, 8, byte(n)}, 0x88b5, []byte(marker))))
	}
	for _, n := range []*lab.NS{n1.NS, n3.NS} {
		tap, err := n.OpenTap("eth0")
		must(t, err)
		defer tap.Close()
		taps[n] = tap
	}
	heard := func(n *lab.NS, marker string) (count int) {
		for {
			frame, err := taps[n].Next(time.Now().Add(200 * time.Millisecond))
			if err != nil {
				return count
			}
			// An ICMP error quotes the datagram that it answers.
			if icmp := len(frame) > 23 && (frame[23] == unix.IPPROTO_ICMP || frame[20] == unix.IPPROTO_ICMPV6); !icmp && bytes.Contains(frame, []byte(marker)) {
				count++
			}
		}
	}
	const kinds = 5

	l.do("cut n1,n2 n3")
	before := l.link("n1", "n3")
	talk("forth", n1.NS, n3.NS, 3)
	talk("back", n3.NS, n1.NS, 1)
	if forth, back := heard(n3.NS, "forth"), heard(n1.NS, "back"); forth+back != 0 {
		t.Errorf("%d and %d frames passed the cut", forth, back)
	}
	if now := l.link("n1", "n3"); now.Passed != before.Passed || now.Dropped.Cut < before.Dropped.Cut+kinds {
		t.Errorf("the counters went from %+v to %+v", before, now)
	}
	if err := n1.AskTCP("10.200.0.3:7", []byte("x"), 300*time.Millisecond); !os.IsTimeout(errors.Unwrap(err)) && !os.IsTimeout(err) {
		t.Errorf("a connection across the cut ended with %v, want a timeout", err)
	}
	for _, from := range []idler{n2, tester} {
		_, err := from.Ping("10.200.0.1", 56, soon)
		must(t, err)
	}
	_, err := tester.Ping("10.200.0.3", 56, soon)
	must(t, err)

	l.do("heal n3 --one-way")
	talk("second-forth", n1.NS, n3.NS, 3)
	talk("second-back", n3.NS, n1.NS, 1)
	if forth, back := heard(n3.NS, "second-forth"), heard(n1.NS, "second-back"); forth != 0 || back != kinds {
		t.Errorf("with a one-way cut %d and %d frames passed, want 0 and %d", forth, back, kinds)
	}
	l.do("heal")
	tcp.asks(t, soon)
}

// A cut applies from the moment that the command returns, also to delayed frames. Every frame is counted.
func TestLabCutIsImmediate(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := usersLab(t, "")
	w := newWire(t, l.node("n1").NS, l.node("n2").NS, "10.200.0.2")
	l.do("link n1 n2 --delay 50ms")
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			select {
			case <-stop:
				return
			default:
				w.send(10, 10, time.Millisecond)
			}
		}
	}()
	counts := func(what func(labLink) int) {
		t.Helper()
		eventually(t, soon, func() error {
			if link := l.link("n1", "n2"); what(link) < 1000 {
				return fmt.Errorf("too few frames: %+v", link)
			}
			return nil
		})
	}
	counts(func(link labLink) int { return link.Passed })
	l.do("cut n1 n2")
	cut := time.Now()
	counts(func(link labLink) int { return link.Dropped.Cut })
	close(stop)
	<-stopped
	l.do("heal")
	link := l.link("n1", "n2")
	if link.Passed+link.Dropped.Cut != w.sent {
		t.Errorf("%d frames were sent, but the counters are %+v", w.sent, link)
	}
	if last := w.await(link.Passed)[link.Passed-1]; last.at.After(cut) {
		t.Errorf("a frame arrived %v after the cut", last.at.Sub(cut))
	}
}

func TestLabFlap(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := usersLab(t, "")
	w := newWire(t, l.node("n2").NS, l.node("n1").NS, "10.200.0.1")
	l.do("flap n1 --every 100ms")
	w.send(200, 1, 5*time.Millisecond)
	link := l.link("n2", "n1")
	got, gaps := w.await(link.Passed), 0
	for i := 1; i < len(got); i++ {
		if got[i].at.Sub(got[i-1].at) >= 100*time.Millisecond {
			gaps++
		}
	}
	if gaps < 3 || link.Passed+link.Dropped.Flap != 200 || link.Dropped.Flap < 50 {
		t.Errorf("%d gaps, with the counters %+v", gaps, link)
	}
	l.do("heal")
	w.send(50, 1, 5*time.Millisecond)
	w.await(link.Passed + 50)
}

// The same seed loses the same packets, and a failed run names it.
func TestLabSeed(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	o := userOf(t, newLab(t, lab.Config{Hosts: 1}).Hosts[0])
	survivors := func(seed string) (numbers []int) {
		l := o.startLab("--seed " + seed)
		w := newWire(t, l.node("n1").NS, l.node("n2").NS, "10.200.0.2")
		l.do("link n1 n2 --loss 50%")
		w.send(100, 10, time.Millisecond)
		for _, a := range w.await(l.link("n1", "n2").Passed) {
			numbers = append(numbers, a.number)
		}
		return numbers
	}
	if first, again, other := survivors("7"), survivors("7"), survivors("8"); !slices.Equal(first, again) || slices.Equal(first, other) {
		t.Errorf("seed 7 passed %v and %v, and seed 8 passed %v", first, again, other)
	}
	bad(t, o.try("weave lab --seed 7 -- sh -c 'weave lab link --loss 1%; false'"), "--seed 7 repeats")
}

// With -v, this test prints ideal and measured values. A measurement is repeated if it is off, because other tests share the machine.
func TestLabAccuracy(t *testing.T) { // serial: it measures time
	area.In(t, area.Crowd)
	l := usersLab(t, "")
	n1, n2 := l.node("n1"), l.node("n2")
	measure := func(options, what string, want, tolerance float64, value func() float64) {
		t.Helper()
		eventually(t, time.Minute, func() error {
			l.do("link n1 n2 --clear " + options)
			got := value()
			if got < want-tolerance || got > want+tolerance {
				return fmt.Errorf("%s: %s is %.4g, want %g ± %g", options, what, got, want, tolerance)
			}
			t.Logf("| `%s` | %s | %g | %.4g |", options, what, want, got)
			return nil
		})
	}
	probe := func(n int, gap time.Duration) []arrival {
		w := newWire(t, n1.NS, n2.NS, "10.200.0.2")
		w.send(n, 1, gap)
		return w.await(n)
	}
	delay := func(percentile int, gap time.Duration) func() float64 {
		return func() float64 {
			var ms []float64
			for _, a := range probe(100, gap) {
				ms = append(ms, a.at.Sub(a.sent).Seconds()*1000)
			}
			slices.Sort(ms)
			return ms[percentile-1]
		}
	}
	overtaken := func() (percent float64) {
		got := probe(100, time.Millisecond)
		for i := 1; i < len(got); i++ {
			if got[i].number < got[i-1].number {
				percent++
			}
		}
		return percent
	}
	port := 5000
	rate := func(size int64) func() float64 {
		return func() float64 {
			port++
			done, err := lab.Transfer(n1.NS, n2.NS, fmt.Sprintf("10.200.0.2:%d", port), size, time.Minute)
			must(t, err)
			return done.Gbps() * 1000
		}
	}
	measure("--delay 1ms", "one-way delay, median, ms", 1, 1, delay(50, 2*time.Millisecond))
	measure("--delay 40ms", "one-way delay, median, ms", 40, 1, delay(50, 2*time.Millisecond))
	measure("--delay 40ms --jitter 5ms", "one-way delay, 10th percentile, ms", 36, 1, delay(10, 11*time.Millisecond))
	measure("--delay 40ms --jitter 5ms", "one-way delay, 90th percentile, ms", 44, 1, delay(90, 11*time.Millisecond))
	measure("--delay 40ms --jitter 5ms", "packets out of order, 1 ms apart, %", 0, 0, overtaken)
	measure("--delay 40ms --jitter 5ms --reorder", "packets out of order, 1 ms apart, %", 40, 15, overtaken)
	measure("--loss 1%", "packets of a TCP stream lost, %", 1, 0.25, func() float64 {
		before := l.link("n1", "n2")
		const size = 32 << 20
		rate(size)()
		now := l.link("n1", "n2")
		if now.Passed-before.Passed < size/1500 {
			t.Errorf("%d bytes took only %d packets", size, now.Passed-before.Passed)
		}
		lost := now.Dropped.Loss - before.Dropped.Loss
		return 100 * float64(lost) / float64(now.Passed-before.Passed+lost)
	})
	// TCP carries 1,448 bytes in a frame of 1,514.
	measure("--rate 20mbit", "TCP payload, Mbit/s", 19.1, 1, rate(4<<20))
	measure("--rate 100mbit --delay 40ms", "TCP payload with slow start, Mbit/s", 95.6, 20, rate(64<<20))
}

// A fault for one port or protocol leaves the others alone.
func TestLabFaultsByPort(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := usersLab(t, "")
	n1, n2 := l.node("n1"), l.node("n2")
	web, other := hold(t, n1.NS, n2.NS, "10.200.0.2:80"), hold(t, n1.NS, n2.NS, "10.200.0.2:81")
	l.do("cut n1 n2 --port 80")
	if err := n1.AskTCP("10.200.0.2:80", []byte("x"), 300*time.Millisecond); err == nil {
		t.Error("a connection passed the cut of its port")
	}
	other.asks(t, soon)
	bad(t, l.try("weave lab heal --port 81"), "no fault of these links was set with this --protocol and --port")
	l.do("cut n1 n2 --protocol icmp")
	l.do("heal --port 80")
	web.asks(t, soon)
	if _, err := n1.Ping("10.200.0.2", 56, 300*time.Millisecond); err == nil {
		t.Error("a ping passed the cut of its protocol")
	}
	l.do("heal")
	_, err := n1.Ping("10.200.0.2", 56, soon)
	must(t, err)
}

// Both kernels accept a reset, for an open connection and for a new one.
func TestLabReset(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	needs(t, "python3")
	l := usersLab(t, "")
	l.write("ends.py", `import socket, sys
def attempt(f):
    try: f()
    except OSError as e: print(type(e).__name__, flush=True)
if len(sys.argv) == 1:
    listener = socket.create_server(("::", 80), family=socket.AF_INET6, dualstack_ipv6=True)
    print(flush=True)
    while True: attempt(lambda: listener.accept()[0].recv(1))
c = socket.create_connection((sys.argv[1], 80))
print(flush=True)
input()
attempt(lambda: (c.send(b"x"), c.recv(1)))
attempt(lambda: socket.create_connection((sys.argv[1], 80)))
`)
	server := l.start("exec weave lab exec n2 python3 ends.py")
	server.line()
	for _, address := range []string{"n2", "fd00:200::2"} {
		client := l.start("exec weave lab exec n1 python3 ends.py " + address)
		client.line()
		l.do("link n1 n2 --reset 100% --port 80")
		fmt.Fprintln(client.stdin)
		if got := client.line() + " " + client.line() + " " + server.line(); got != "ConnectionResetError ConnectionRefusedError ConnectionResetError" {
			t.Errorf("%s: got %s", address, got)
		}
		l.do("link --clear")
	}
}

// Programs get duplicates. Checksums discard corrupted packets.
func TestLabDuplicateAndCorrupt(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := usersLab(t, "--seed 1")
	w := newWire(t, l.node("n1").NS, l.node("n2").NS, "10.200.0.2")
	l.do("link n1 n2 --duplicate 30% --corrupt 20%")
	w.send(200, 10, time.Millisecond)
	link := l.link("n1", "n2")
	if link.Duplicated < 40 || link.Corrupted < 20 || link.Passed != 200+link.Duplicated {
		t.Errorf("the counters are %+v", link)
	}
	eventually(t, soon, func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		distinct := map[int]bool{}
		for _, a := range w.arrived {
			distinct[a.number] = true
		}
		if len(distinct) != 200-link.Corrupted || len(w.arrived) < len(distinct)+20 {
			return fmt.Errorf("%d datagrams arrived, %d of them distinct, with the counters %+v", len(w.arrived), len(distinct), link)
		}
		return nil
	})
}
