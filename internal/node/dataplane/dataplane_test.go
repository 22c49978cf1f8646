package dataplane

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"hash/maphash"
	"log/slog"
	mathrand "math/rand/v2"
	"net/netip"
	"sync"
	"testing"
	"time"

	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/peer"
	"weave.example/weave/peer/link"
	"weave.example/weave/peer/session"
	"weave.example/weave/peer/wire"
	"weave.example/weave/stack"
	"weave.example/weave/stack/filter"
	"weave.example/weave/tun/tuntest"
)

// side is one host of a rig: everything of the data plane but the kernel's TAP.
//
//	test ── tuntest pipe ── transmitter, receiver ── UDP on loopback ── receiver, transmitter ── tuntest pipe ── test
type side struct {
	dp       *datapath.Dataplane
	sessions *SessionLoop
	machine  *session.Machine
	addr     netip.AddrPort
	tap      datapath.TapQueue
	reports  chan peer.Input
	up       *datapath.Transmitter
	stop     func() // ends what run has started
}

func newSide(t *testing.T, queue datapath.TapQueue) *side {
	t.Helper()
	var private [32]byte
	_, _ = rand.Read(private[:])
	return newSideWith(t, queue, private, session.Limits{})
}

func newSideWith(t *testing.T, queue datapath.TapQueue, private [32]byte, limits session.Limits) *side {
	t.Helper()
	group, err := link.ListenGroup(loopback, 1)
	if err != nil {
		t.Fatal(err)
	}
	return newSideAt(t, group[0], queue, private, limits)
}

// loopback configures the sockets of tests.
var loopback = link.Config{
	Network: "udp4", Bind: netip.MustParseAddrPort("127.0.0.1:0"), RecvBuffer: 4 << 20, SendBuffer: 4 << 20,
	Log: slog.New(slog.DiscardHandler),
}

func newSideAt(t *testing.T, sock *link.Socket, queue datapath.TapQueue, private [32]byte, limits session.Limits) *side {
	t.Helper()
	clock := session.NewClock(time.Now())
	s := &side{dp: datapath.NewDataplane(stack.NewSwitch(stack.Config{}), clock), tap: queue, reports: make(chan peer.Input, 1024)}
	s.dp.AddLocal(&datapath.LocalPort{Port: datapath.TapPort, Queues: []datapath.TapQueue{queue}, Vital: true})
	s.dp.Sockets = []datapath.SocketPair{{sock}}
	s.addr = sock.LocalAddr()
	var err error
	if s.machine, err = session.New(session.Config{Private: private, Rand: rand.Reader, Clock: clock, Limits: limits}); err != nil {
		t.Fatal(err)
	}
	s.sessions = &SessionLoop{
		DP: s.dp, Machine: s.machine, Self: s.machine.PublicKey(), Out: datapath.NewOutput(s.dp, s.dp.Sockets[0], datapath.ReplyArena, datapath.NumberSessions),
		Log: slog.New(slog.DiscardHandler), Report: s.reports, Wake: make(chan struct{}, 1),
		Book: NewPeerBook(), Idle: EngagedFor, Fast: &Fastdp{},
	}
	s.sessions.Accept(nil)
	s.up = datapath.NewTransmitter(s.dp, s.dp.Sockets[0], 0)
	return s
}

// run starts the side's loops; they end with the test.
func (s *side) run(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	workers, err := datapath.NewWorkers(s.dp, 1, false)
	if err != nil {
		t.Fatal(err)
	}
	wg.Go(func() { _ = s.sessions.Run(ctx) })
	for _, l := range workers {
		wg.Go(func() {
			if err := l.Run(ctx); err != nil {
				t.Error(err)
			}
		})
	}
	s.stop = sync.OnceFunc(func() {
		cancel()
		wg.Wait()
		s.dp.CloseSockets()
		if c, ok := s.tap.(interface{ Close() error }); ok {
			c.Close()
		}
	})
	t.Cleanup(s.stop)
}

// join makes two sides peers and waits until their data paths are up.
func join(t *testing.T, a, b *side, aes bool) {
	t.Helper()
	a.sessions.Want(desiredFor(neighbour{name: peer.Name{2, 0, 0, 0, 0, 2}, uid: 1, conn: 1, key: b.machine.PublicKey(), aes: aes, candidates: []netip.AddrPort{b.addr}}))
	b.sessions.Want(desiredFor(neighbour{name: peer.Name{2, 0, 0, 0, 0, 1}, uid: 1, conn: 1, key: a.machine.PublicKey(), aes: aes, candidates: []netip.AddrPort{a.addr}}))
	for _, s := range []*side{a, b} {
		select {
		case in := <-s.reports:
			if c, ok := in.(peer.PathChanged); !ok || !c.Up {
				t.Fatalf("first report is %+v", in)
			}
		case <-time.After(20 * time.Second):
			t.Fatal("no data path")
		}
	}
}

func newPair(t *testing.T, aes bool) (a, b *side, inA, inB *tuntest.End) {
	t.Helper()
	inA, tapA := tuntest.Pipe(4096)
	inB, tapB := tuntest.Pipe(4096)
	a, b = newSide(t, tapA), newSide(t, tapB)
	a.run(t)
	b.run(t)
	join(t, a, b, aes)
	return a, b, inA, inB
}

func frame(dst, src byte, payload []byte) []byte {
	f := []byte{2, 0, 0, 0, 1, dst, 2, 0, 0, 0, 1, src, 0x88, 0xb5}
	if dst == 0xff {
		copy(f, []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff})
	}
	return append(f, payload...)
}

func read(t *testing.T, end *tuntest.End) []byte {
	t.Helper()
	got := make(chan []byte, 1)
	go func() {
		buf := make([]byte, wire.MaxPacket)
		if n, err := end.Read(buf); err == nil {
			got <- buf[:n]
		}
	}()
	select {
	case p := <-got:
		return p
	case <-time.After(20 * time.Second):
		t.Fatal("nothing arrived")
		return nil
	}
}

// Frames of all sizes, including fragmented ones, arrive unchanged and in order with both cipher suites.
func TestFramesCross(t *testing.T) {
	for _, aes := range []bool{false, true} {
		t.Run(map[bool]string{false: "chacha", true: "aes"}[aes], func(t *testing.T) {
			_, _, inA, inB := newPair(t, aes)
			rng := mathrand.New(mathrand.NewPCG(1, 2))
			for i := range 300 {
				payload := make([]byte, 46+rng.IntN(1400))
				if i%10 == 0 {
					payload = make([]byte, 3000+rng.IntN(50000))
				}
				binary.BigEndian.PutUint32(payload, uint32(i))
				want := frame(2, 1, payload)
				if err := inA.WriteFrame(want); err != nil {
					t.Fatal(err)
				}
				if got := read(t, inB); !bytes.Equal(got[wire.VnetLen:], want) {
					t.Fatalf("frame %d of %d bytes arrived as %d bytes", i, len(want), len(got)-wire.VnetLen)
				}
			}
			reply := frame(1, 2, make([]byte, 100))
			if err := inB.WriteFrame(reply); err != nil {
				t.Fatal(err)
			}
			if got := read(t, inA); !bytes.Equal(got[wire.VnetLen:], reply) {
				t.Fatal("the way back differs")
			}
		})
	}
}

// superFrame is a TCP over IPv4 packet of size payload bytes as a TAP with TSO gives it: partial checksum, MSS 1324.
func superFrame(size int, seq uint32) []byte {
	const head = 14 + 20 + 20
	p := make([]byte, wire.VnetLen+head+size)
	p[0], p[1] = 1, 1 // needs checksum, TCPv4
	binary.LittleEndian.PutUint16(p[2:], head)
	binary.LittleEndian.PutUint16(p[4:], 1324)
	binary.LittleEndian.PutUint16(p[6:], 34)
	binary.LittleEndian.PutUint16(p[8:], 16)
	f := p[wire.VnetLen:]
	copy(f, frame(2, 1, nil))
	f[12], f[13] = 8, 0
	ip := f[14:]
	ip[0], ip[8], ip[9] = 0x45, 64, 6
	binary.BigEndian.PutUint16(ip[2:], uint16(40+size))
	copy(ip[12:], []byte{10, 2, 1, 1, 10, 2, 1, 2})
	tcp := ip[20:]
	binary.BigEndian.PutUint32(tcp[4:], seq)
	tcp[12] = 5 << 4
	for i := range size {
		tcp[20+i] = byte(seq) + byte(i*7)
	}
	return p
}

// A super-frame arrives with the same bytes, however it is segmented and merged on the way.
func TestSuperFrameCrosses(t *testing.T) {
	_, _, inA, inB := newPair(t, true)
	for _, size := range []int{1325, 20000, 65000} {
		sent := superFrame(size, 1000)
		if err := inA.WriteV([][]byte{sent}); err != nil {
			t.Fatal(err)
		}
		got := make([]byte, 0, size)
		for len(got) < size {
			p := read(t, inB)
			seq := binary.BigEndian.Uint32(p[wire.VnetLen+38:])
			if want := 1000 + uint32(len(got)); seq != want {
				t.Fatalf("sequence number %d, want %d", seq, want)
			}
			got = append(got, p[wire.VnetLen+54:]...)
		}
		if !bytes.Equal(got, sent[wire.VnetLen+54:]) {
			t.Fatalf("payload of %d bytes differs", size)
		}
	}
}

// A flow with little traffic uses light messages.
func TestLightFlowsGoByLightMessages(t *testing.T) {
	for _, aes := range []bool{false, true} {
		_, b, inA, inB := newPair(t, aes)
		sock := b.dp.Sockets[0][0]
		var light, others uint64
		count := func() (moreLight, moreOthers uint64) {
			hadLight, hadOthers := light, others
			light = sock.Light().Stats().Received
			others = sock.Stats().Received - light
			return light - hadLight, others - hadOthers
		}
		count()
		const frames = 20
		for range frames {
			if err := inA.WriteFrame(frame(2, 1, make([]byte, 100))); err != nil {
				t.Fatal(err)
			}
			read(t, inB)
		}
		if moreLight, moreOthers := count(); moreLight < frames || moreOthers >= frames {
			t.Errorf("AES %v: for %d frames %d light messages, %d others", aes, frames, moreLight, moreOthers)
		}
		if err := inA.WriteV([][]byte{superFrame(60_000, 1000)}); err != nil {
			t.Fatal(err)
		}
		read(t, inB)
		if moreLight, moreOthers := count(); moreOthers < 40 || moreLight > 10 {
			t.Errorf("AES %v: for a long frame %d light messages, %d others", aes, moreLight, moreOthers)
		}
	}
}

// Garbage on the socket is counted and does not disturb other traffic.
func TestGarbageHarmsNobody(t *testing.T) {
	_, b, inA, inB := newPair(t, true)
	evil, err := link.Listen(link.Config{Network: "udp4", Bind: netip.MustParseAddrPort("127.0.0.1:0"), Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer evil.Close()
	tx := evil.NewSender(16)
	rng := mathrand.New(mathrand.NewPCG(3, 4))
	for range 500 {
		junk := make([]byte, rng.IntN(200))
		for i := range junk {
			junk[i] = byte(rng.Uint32())
		}
		if len(junk) > 4 {
			copy(junk, []byte{byte(1 + rng.IntN(5)), byte(rng.IntN(3)), 0, 0})
		}
		tx.Add(b.addr, junk, len(junk))
		tx.Flush()
	}
	want := frame(2, 1, make([]byte, 64))
	if err := inA.WriteFrame(want); err != nil {
		t.Fatal(err)
	}
	if got := read(t, inB); !bytes.Equal(got[wire.VnetLen:], want) {
		t.Fatal("frame differs")
	}
	var counted uint64
	for d := range datapath.DropCount {
		counted += b.dp.Counters.Drops[d].N.Load()
	}
	if counted == 0 {
		t.Fatal("nothing was counted")
	}
}

// sink is a TAP that discards all writes, without allocating.
type sink struct {
	datapath.TapQueue // of a pipe that is never written to
	arrived           chan struct{}
}

func newSink() *sink {
	quiet, _ := tuntest.Pipe(1)
	return &sink{TapQueue: quiet, arrived: make(chan struct{}, 1024)}
}

func (s *sink) WriteV([][]byte) error {
	queue.Wake(s.arrived)
	return nil
}

// In steady state a frame costs no allocation on either host, alone, bundled or as a super-frame.
func TestNoAllocationPerFrame(t *testing.T) {
	skip.UnderRace(t)
	sinkA, sinkB := newSink(), newSink()
	a, b := newSide(t, sinkA), newSide(t, sinkB)
	a.run(t)
	b.run(t)
	join(t, a, b, true)
	small := append(make([]byte, wire.VnetLen), frame(0xff, 1, make([]byte, 50))...)
	packets := map[string][][]byte{
		"frame":  {small},
		"bundle": {small, small, small, small, small, small, small, small},
		"super":  {superFrame(60000, 1)},
	}
	for _, allowed := range []bool{false, true} { // without a policy, and with one that allows all this
		if allowed {
			doc, err := filter.Parse("allow * -> * tcp\ndefault allow\n")
			if err != nil {
				t.Fatal(err)
			}
			f := filter.New(doc, filter.NewMembers(doc), netip.Prefix{}, filter.NewFlows(maphash.MakeSeed()), filter.NewCounts())
			a.dp.Policy.Store(f)
			b.dp.Policy.Store(f)
		}
		noAllocation(t, a, packets, sinkB)
	}
}

func noAllocation(t *testing.T, a *side, packets map[string][][]byte, sinkB *sink) {
	for name, batch := range packets {
		t.Run(name, func(t *testing.T) {
			send := func() {
				for _, p := range batch {
					a.up.Forward(copy(a.up.Buf[wire.Headroom:], p), a.dp.Locals.Load().Of(datapath.TapPort))
				}
				a.up.Out.Flush()
				for arrived := 0; arrived < len(batch); arrived++ {
					<-sinkB.arrived
				}
			}
			for range 1100 { // warm up: with the standard library's cipher, a key is expanded for each of its first thousand messages
				send()
			}
			if n := testing.AllocsPerRun(1000, send); n > 0 {
				t.Errorf("%v allocations", n)
			}
		})
	}
}

// Datagrams of equal size, as in a call or QUIC, leave in one send, which passes the kernel's stack once.
func TestEqualFramesLeaveTogether(t *testing.T) {
	a, _, _, _ := newPair(t, true)
	sock, err := link.Listen(link.Config{Network: "udp4", Bind: netip.MustParseAddrPort("127.0.0.1:0"), Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer sock.Close()
	a.dp.Table.Load().Remote(datapath.FirstRemotePort).Path.Store(datapath.NewPath(sock.LocalAddr(), 1500))
	big := append(make([]byte, wire.VnetLen), frame(0xff, 1, make([]byte, 1214))...)
	const frames = 8
	for range frames {
		a.up.Forward(copy(a.up.Buf[wire.Headroom:], big), a.dp.Locals.Load().Of(datapath.TapPort))
	}
	a.up.Out.Flush()
	rx := sock.NewReceiver(frames)
	for until := time.Now().Add(pathTimeout); ; {
		n, err := rx.TryReceive()
		if err != nil || time.Now().After(until) {
			t.Fatalf("nothing arrives: %v", err)
		}
		if n == 0 {
			continue
		}
		_, data, segment := rx.Message(0)
		if n != 1 || len(data) != frames*segment {
			t.Errorf("%d runs, the first one of %d datagrams", n, len(data)/segment)
		}
		return
	}
}
