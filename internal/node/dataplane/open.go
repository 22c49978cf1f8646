package dataplane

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

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/internal/node/part"
	"weave.example/weave/peer"
	"weave.example/weave/peer/link"
	"weave.example/weave/peer/session"
	"weave.example/weave/peer/session/gcm"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/stack"
	"weave.example/weave/tun"
)

// Parts are the parts that move frames.
type Parts struct {
	*part.Daemon
	past Past

	Data     *datapath.Dataplane
	Sessions *SessionLoop
	Bridge   *netlink.Host // nil without root
	Tap      *tun.Device   // the bridge's uplink; nil without root
	pins     link.Pins     // of the sockets
}

// Past is what the data plane needs of the saved state.
type Past struct {
	Secrets     []peer.Secret
	Targets     []string // of this run
	LastTargets []string // of the previous run
	Returning   bool     // the previous run had peers
}

// Open opens the switch, the sessions, the bridge and the kernel path. No frame moves without OpenWorkers.
func Open(ctx context.Context, d *part.Daemon, past Past) (*Parts, error) {
	ps := &Parts{Daemon: d, past: past}
	return ps, d.Open(ctx,
		part.If(d.Cfg.UsesAES() && d.Cfg.Cipher != config.CipherStdAES, "check the cipher", ps.checkCipher),
		part.Always("open the data plane", ps.openData),
		part.If(!d.Cfg.Rootless, "set up the host's interfaces", ps.openHost),
		part.If(len(d.Cfg.TrustedSubnets) > 0, "pin the trusted subnets to their links", ps.openPins),
		part.Always("open the kernel path", ps.openFast),
	)
}

// checkCipher warns if the assembly for AES-GCM gives wrong answers. Package gcm falls back by itself.
func (ps *Parts) checkCipher(context.Context, *part.Part) error {
	if err := gcm.Check(); err != nil {
		ps.Log.Warn("the vectorised AES-GCM failed its self-test; sessions use Go's slower implementation", "err", err)
	}
	return nil
}

// openData creates the switch, the UDP sockets and the session loop.
func (ps *Parts) openData(_ context.Context, p *part.Part) error {
	clock := session.NewClock(time.Now())
	sw := stack.Config{Seed: mathrand.Uint64(), MaxAge: Ageing}
	if ps.Cfg.Rootless {
		sw.PerPort = datapath.ContainerLimits // not with a bridge: all its containers share one port
	}
	ps.Data = datapath.NewDataplane(stack.NewSwitch(sw), clock)
	ps.Data.Self = ps.Name
	ps.Data.OwnStack = ps.Cfg.Rootless
	p.Close = ps.Data.CloseSockets
	if err := ps.listenUDP(); err != nil {
		return err
	}
	machine, err := session.New(session.Config{
		Private: ps.Identity.X25519Private(), Rand: rand.Reader, Clock: clock, NoAES: !ps.Cfg.UsesAES(),
		StdAES: ps.Cfg.Cipher == config.CipherStdAES, Limits: session.Limits{RekeyTimeoutMax: HandshakeTimeoutMax},
	})
	if err != nil {
		return err
	}
	idle, _ := time.ParseDuration(os.Getenv("WEAVE_TEST_IDLE")) // lets tests see a busy peer become idle
	ps.Sessions = &SessionLoop{
		DP: ps.Data, Machine: machine, Self: machine.PublicKey(),
		Out: datapath.NewOutput(ps.Data, ps.Data.Sockets[0], datapath.ReplyArena, datapath.NumberSessions),
		Log: ps.Log.With("part", "sessions"), Wake: make(chan struct{}, 1), Book: NewPeerBook(), Idle: cmp.Or(idle, EngagedFor),
		Returning: ps.past.Returning,
	}
	ps.Sessions.Accept(ps.past.Secrets)
	p.Loop(part.Carry, "maintain sessions", ps.Sessions.Run)
	p.Close = func() {
		machine.Close()
		ps.Data.CloseSockets()
	}
	return nil
}

// OpenWorkers creates the workers that move frames. The parts before it have added their ports to the data plane.
func (ps *Parts) OpenWorkers(_ context.Context, p *part.Part) error {
	noOffloads := ps.Tap != nil && !ps.Tap.Offloads() // frames for local ports must be segmented and checksummed first
	workers, err := datapath.NewWorkers(ps.Data, ps.Cfg.Queues, noOffloads)
	if err != nil {
		return err
	}
	datapath.RaiseMaxProcs(len(workers))
	for _, w := range workers {
		p.Loop(part.Carry, "data plane", ps.UnlessReset(w.Run))
	}
	p.Loop(part.Carry, "data plane", datapath.NewStreamWorker(ps.Data, noOffloads).Run)
	p.Metrics = []prometheus.Collector{newTrafficTotal(ps.trafficSources)}
	return nil
}

// socketBuffer is the buffer size requested for each UDP socket, in bytes. It holds two super-frames for each of a few dozen peers.
const socketBuffer = 8 << 20

// ExplainListen adds the remedy to the error of a peer port.
func ExplainListen(err error) error {
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		return fmt.Errorf("%w; --host must be an address of this host", err)
	}
	return fmt.Errorf("%w; is another weave running? --port chooses another port", err)
}

// listenUDP opens the UDP sockets: one per receiving worker and address family.
func (ps *Parts) listenUDP() error {
	ps.Data.Sockets = make([]datapath.SocketPair, ps.Cfg.Queues)
	for i, network := range []string{"udp4", "udp6"} {
		bind, want := ps.Cfg.BindAddr(i == 1)
		if !want {
			continue
		}
		group, err := link.ListenGroup(link.Config{
			Network: network, Bind: bind, RecvBuffer: socketBuffer, SendBuffer: socketBuffer, Log: ps.Log.With("part", "link"),
			Pins: &ps.pins,
		}, ps.Cfg.Queues)
		if errors.Is(err, link.ErrFamily) {
			ps.Log.Info("the kernel lacks an address family; peers cannot use it", "network", network)
			continue
		}
		if err != nil {
			return ExplainListen(err)
		}
		for j, s := range group {
			ps.Data.Sockets[j][i] = s
		}
	}
	if first := ps.Data.Sockets[0]; first[0] == nil && first[1] == nil {
		return errors.New("the host has neither IPv4 nor IPv6")
	}
	return nil
}
