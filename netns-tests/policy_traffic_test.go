package netnstests

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"sync"
	"testing"
	"time"

	"weave.example/weave/netns-tests/lab"
)

const (
	talkPort = 80
	talkPace = 10 * time.Millisecond
	// talkPatience is how long a talker waits for an answer before it gives up on a connection.
	talkPatience = 300 * time.Millisecond
	// talkEcho is how long a server goes on sending after a datagram, so that replies are always under way.
	talkEcho = 100 * time.Millisecond
)

// A sighting is a packet that has arrived. Times count from the start of the test.
type sighting struct {
	proto    string
	from, to int  // the numbers of the talkers
	reply    bool // from is the server
	sent, at time.Duration
}

// A talker serves TCP and UDP in a namespace, and keeps both busy in both directions with each of its targets.
type talker struct {
	number int
	ns     *lab.NS
	began  time.Time
	see    func(sighting) // is called concurrently

	ctx  context.Context
	stop context.CancelFunc
	all  sync.WaitGroup
}

// talk starts the talker. Its namespace need not have an interface yet.
func (k *talker) talk(t *testing.T, targets []netip.Addr) {
	t.Helper()
	k.ctx, k.stop = context.WithCancel(context.Background())
	t.Cleanup(k.end)
	must(t, k.ns.Do(func() error {
		l, err := net.ListenTCP("tcp4", &net.TCPAddr{Port: talkPort})
		if err != nil {
			return err
		}
		k.use(l, func() {
			for c, err := l.Accept(); err == nil; c, err = l.Accept() {
				k.use(c, func() { k.stream(c, true) })
			}
		})
		server, err := net.ListenUDP("udp4", &net.UDPAddr{Port: talkPort})
		if err != nil {
			return err
		}
		k.use(server, func() { k.serveDatagrams(server) })
		for _, a := range targets {
			to := netip.AddrPortFrom(a, talkPort)
			client, err := net.ListenUDP("udp4", nil)
			if err != nil {
				return err
			}
			k.use(client, func() { k.readDatagrams(client, true, func(netip.AddrPort, time.Duration) {}) })
			k.all.Go(func() {
				k.repeat(talkPace, func() bool { _, _ = client.WriteToUDPAddrPort(k.packet(), to); return true })
			})
			k.all.Go(func() { k.repeat(5*talkPace, func() bool { k.connect(to); return true }) })
		}
		return nil
	}))
}

// end closes the talker's sockets, which would keep its namespace alive.
func (k *talker) end() {
	k.stop()
	k.all.Wait()
}

// use runs work in a goroutine. It closes c when work or the talker ends.
func (k *talker) use(c io.Closer, work func()) {
	k.all.Go(func() {
		defer context.AfterFunc(k.ctx, func() { c.Close() })()
		defer c.Close()
		work()
	})
}

// repeat calls f at a pace, until it returns false or the talker ends.
func (k *talker) repeat(pace time.Duration, f func() bool) {
	tick := time.NewTicker(pace)
	defer tick.Stop()
	for k.ctx.Err() == nil && f() {
		<-tick.C
	}
}

const talkPacket = 12 // the talker's number and the time

func (k *talker) packet() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(nil, uint32(k.number)), uint64(time.Since(k.began)))
}

// arrived reports a packet, and returns when it was sent.
func (k *talker) arrived(proto string, packet []byte, reply bool) time.Duration {
	sent := time.Duration(binary.BigEndian.Uint64(packet[4:]))
	k.see(sighting{proto, int(binary.BigEndian.Uint32(packet)), k.number, reply, sent, time.Since(k.began)})
	return sent
}

// connect keeps one connection busy for as long as it is answered.
func (k *talker) connect(to netip.AddrPort) {
	if c, err := k.ns.Dial(to.String(), talkPatience); err == nil {
		done := make(chan struct{})
		k.use(c, func() { defer close(done); k.stream(c, false) })
		<-done
	}
}

// stream sends and receives on a connection until it goes silent.
func (k *talker) stream(c net.Conn, serving bool) {
	_ = c.(*net.TCPConn).SetLinger(0) // nothing of it may outlive the talker
	k.all.Go(func() { k.repeat(talkPace, func() bool { _, err := c.Write(k.packet()); return err == nil }) })
	for packet := make([]byte, talkPacket); c.SetReadDeadline(time.Now().Add(talkPatience)) == nil; k.arrived("tcp", packet, !serving) {
		if _, err := io.ReadFull(c, packet); err != nil {
			return
		}
	}
}

func (k *talker) readDatagrams(c *net.UDPConn, reply bool, got func(from netip.AddrPort, sent time.Duration)) {
	for packet := make([]byte, talkPacket); ; {
		_, from, err := c.ReadFromUDPAddrPort(packet)
		if err != nil {
			return
		}
		got(from, k.arrived("udp", packet, reply))
	}
}

func (k *talker) serveDatagrams(c *net.UDPConn) {
	var clients sync.Map // when each has last sent
	k.all.Go(func() {
		k.repeat(talkPace, func() bool {
			for client, sent := range clients.Range {
				if time.Since(k.began)-sent.(time.Duration) < talkEcho {
					_, _ = c.WriteToUDPAddrPort(k.packet(), client.(netip.AddrPort))
				}
			}
			return true
		})
	})
	k.readDatagrams(c, false, func(from netip.AddrPort, sent time.Duration) { clients.Store(from, sent) })
}
