package node

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"os"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/peer"
	"weave.example/weave/peer/link"
	"weave.example/weave/peer/session"
	"weave.example/weave/peer/session/gcm"
	"weave.example/weave/stack"
	"weave.example/weave/tun"
)

// checkCipher warns if the assembly for AES-GCM gives wrong answers. Package gcm falls back by itself.
func (n *node) checkCipher(context.Context, *part) error {
	if err := gcm.Check(); err != nil {
		n.log.Warn("the vectorised AES-GCM failed its self-test; sessions use Go's slower implementation", "err", err)
	}
	return nil
}

// openData creates the switch, the UDP sockets and the session loop.
func (n *node) openData(_ context.Context, p *part) error {
	clock := session.NewClock(time.Now())
	sw := stack.Config{Seed: mathrand.Uint64(), MaxAge: dataplane.Ageing}
	if n.cfg.Rootless {
		sw.PerPort = datapath.ContainerLimits // not with a bridge: all its containers share one port
	}
	n.dp = datapath.NewDataplane(stack.NewSwitch(sw), clock)
	n.dp.Self, n.dp.OwnStack = n.memory.Name, n.cfg.Rootless
	p.close = n.dp.CloseSockets
	if err := n.listenUDP(); err != nil {
		return err
	}
	machine, err := session.New(session.Config{
		Private: n.memory.Identity.X25519Private(), Rand: rand.Reader, Clock: clock, NoAES: !n.cfg.UsesAES(), StdAES: n.cfg.Cipher == config.CipherStdAES,
		Limits: session.Limits{RekeyTimeoutMax: dataplane.HandshakeTimeoutMax},
	})
	if err != nil {
		return err
	}
	idle, _ := time.ParseDuration(os.Getenv("WEAVE_TEST_IDLE")) // lets tests see a busy peer become idle
	n.sessions = &dataplane.SessionLoop{
		DP: n.dp, Machine: machine, Self: machine.PublicKey(),
		Out: datapath.NewOutput(n.dp, n.dp.Sockets[0], datapath.ReplyArena, datapath.NumberSessions), Log: n.log.With("part", "sessions"),
		Wake: make(chan struct{}, 1), Book: dataplane.NewPeerBook(), Idle: cmp.Or(idle, dataplane.EngagedFor), Returning: len(n.memory.Mesh.Addresses) > 0,
	}
	n.sessions.Accept(n.memory.Secrets)
	p.loop(carry, "maintain sessions", n.sessions.Run)
	p.describe = n.describeSwitch
	p.metrics = []prometheus.Collector{frameMetrics{n}}
	p.close = func() {
		machine.Close()
		n.dp.CloseSockets()
	}
	return nil
}

// openWorkers creates the workers that move frames. The parts before it have added their ports to the data plane.
func (n *node) openWorkers(_ context.Context, p *part) error {
	noOffloads := n.tap != nil && !n.tap.Offloads() // frames for local ports must be segmented and checksummed first
	workers, err := datapath.NewWorkers(n.dp, n.cfg.Queues, noOffloads)
	if err != nil {
		return err
	}
	datapath.RaiseMaxProcs(len(workers))
	for _, w := range workers {
		p.loop(carry, "data plane", n.unlessReset(w.Run))
	}
	p.loop(carry, "data plane", datapath.NewStreamWorker(n.dp, noOffloads).Run)
	p.metrics = []prometheus.Collector{newTrafficTotal(n.trafficSources)}
	return nil
}

// describeSwitch adds the switch's counters and its table to a description.
func (n *node) describeSwitch(_ context.Context, d *api.Description) {
	if d.Spoofed = n.spoofed(); d.Wants(api.WithTopology) {
		v := n.mesh.View.Load()
		d.Router.Interface, d.Router.CaptureStats, d.Router.MACs = n.interfaceText(), n.captureStats(), n.macs(v, nicknames(v))
	}
}

// socketBuffer is the buffer size requested for each UDP socket, in bytes. It holds two super-frames for each of a few dozen peers.
const socketBuffer = 8 << 20

// explainListen adds the remedy to the error of a peer port.
func explainListen(err error) error {
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		return fmt.Errorf("%w; --host must be an address of this host", err)
	}
	return fmt.Errorf("%w; is another weave running? --port chooses another port", err)
}

// listenUDP opens the UDP sockets: one per receiving worker and address family.
func (n *node) listenUDP() error {
	n.dp.Sockets = make([]datapath.SocketPair, n.cfg.Queues)
	for i, network := range []string{"udp4", "udp6"} {
		bind, want := n.cfg.BindAddr(i == 1)
		if !want {
			continue
		}
		group, err := link.ListenGroup(link.Config{
			Network: network, Bind: bind, RecvBuffer: socketBuffer, SendBuffer: socketBuffer, Log: n.log.With("part", "link"), Pins: &n.pins,
		}, n.cfg.Queues)
		if errors.Is(err, link.ErrFamily) {
			n.log.Info("the kernel lacks an address family; peers cannot use it", "network", network)
			continue
		}
		if err != nil {
			return explainListen(err)
		}
		for j, s := range group {
			n.dp.Sockets[j][i] = s
		}
	}
	if first := n.dp.Sockets[0]; first[0] == nil && first[1] == nil {
		return errors.New("the host has neither IPv4 nor IPv6")
	}
	return nil
}

func (n *node) interfaceText() string {
	if n.tap == nil {
		return "a TAP in each container"
	}
	if n.tap.Offloads() {
		return n.tap.Name() + " (via TAP with offloads)"
	}
	return n.tap.Name() + " (via TAP)"
}

func (n *node) captureStats() map[string]int {
	s := n.tapStats()
	stats := map[string]int{
		"PacketsReceived": int(s.ReadPackets),
		"PacketsSent":     int(s.WrittenPackets),
		"PacketsDropped":  int(s.DroppedFull + s.DroppedDown + s.DroppedRefused),
		"Queues":          n.cfg.Queues,
		"QueueLength":     tun.DefaultTxQueueLen, // packets
	}
	for _, sock := range n.dp.Sockets[0] {
		if sock != nil { // bytes, as the kernel granted them
			stats["ReceiveBuffer"], stats["SendBuffer"] = sock.Stats().RecvBuffer, sock.Stats().SendBuffer
		}
	}
	return stats
}

// tapStats returns the sum of all TAP devices' counters.
func (n *node) tapStats() tun.Stats {
	if n.tap != nil {
		return n.tap.Stats()
	}
	return n.rootless.Stats()
}

// macs lists the switch's MAC table, with the peer for each address.
func (n *node) macs(v *peer.View, nicks map[peer.Name]string) []api.MAC {
	t := n.dp.Table.Load()
	var out []api.MAC
	for _, e := range n.dp.Switch.MACs() {
		at := v.Self.Name
		if r := t.Remote(e.Port); r != nil {
			at = r.Name
		}
		out = append(out, api.MAC{
			Mac: e.MAC.String(), Name: at.String(), NickName: nicks[at],
			LastSeen: n.dp.Started.Add(time.Duration(e.Seen) * time.Second).Round(time.Second),
		})
	}
	return out
}

// spoofed returns the number of containers' frames that were dropped for a forged source address.
func (n *node) spoofed() uint64 {
	count := n.dp.Counters.Drops[datapath.DropSpoofed].N.Load()
	if n.bridge != nil {
		count += n.bridge.Spoofed()
	}
	return count
}
