package node

import (
	"context"
	"errors"
	mathrand "math/rand/v2"
	"os"
	"strconv"

	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/cluster/coreloop"
	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/peer"
	"weave.example/weave/peer/control"
)

// openControl creates the control listeners and the mesh.
func (n *node) openControl(ctx context.Context, p *part) error {
	if err := n.listenTCP(ctx); err != nil {
		return err
	}
	n.mesh = &cluster.Mesh{
		Mesh: peer.NewMesh(n.meshConfig()), Transport: n.transport, Store: n.store, Sessions: n.sessions, Cluster: n.cfg.KeepPasswords,
		Log: n.log.With("part", "mesh"), In: make(chan peer.Input, 256), Events: make(chan control.Event, 256), Refused: cluster.RefusedLog{},
		Entry: func(ctx context.Context) ([]string, bool) { return n.entry.Await(ctx) },
	}
	if n.isNewcomer() {
		n.door = n.mesh.CloseDoor(n.join != nil, n.hasPast)
	}
	n.sessions.Report = n.mesh.In
	n.secrets = n.mesh.OpenSecrets(n.memory, n.addresses())
	n.mesh.Step(peer.Connect{Targets: n.memory.Targets(n.cfg), Replace: true})
	p.loop(carry, "serve control connections", func(ctx context.Context) error {
		if n.join != nil {
			select {
			case <-n.join.checked:
			case <-ctx.Done(): // Run closes the listeners
			}
		}
		if err := n.transport.Run(ctx, n.mesh.Events); ctx.Err() == nil {
			return err
		}
		return nil
	})
	p.loop(carry, "run the mesh", n.mesh.Run)
	p.loop(decide, "resolve the peers' host names", n.mesh.WatchTargets)
	p.loop(decide, "announce a slow stop", n.mesh.AnnounceStop)
	p.loop(decide, "manage passwords", n.secrets.Run)
	p.loop(decide, "give an open network a password", n.secrets.CloseNetwork)
	p.loop(decide, "pair with targets", n.secrets.Pair)
	p.loop(decide, "watch the host's addresses", func(ctx context.Context) error { return n.mesh.WatchAddresses(ctx, n.addresses()) })
	p.operations, p.describe = n.secrets.Operations(), n.describeMesh
	p.warnings = func(ctx context.Context) []string {
		return n.mesh.AfterEntry(ctx, func() []string { return n.secrets.LaunchWarnings(ctx) })
	}
	p.reset = func(ctx context.Context) error {
		if !n.leaving.Load() {
			return n.mesh.Apply(ctx, peer.Reset{Peer: n.memory.Name})
		}
		return n.mesh.Leave(ctx) // the later parts have sent their last messages
	}
	return nil
}

func (n *node) meshConfig() peer.Config {
	cfg := peer.Config{
		Identity: n.memory.Identity, Name: n.memory.Name, Nickname: n.cfg.Nickname,
		Incarnation: mathrand.Uint64(), Port: uint16(n.cfg.Port), PortFound: n.cfg.PortFound, Addresses: n.addresses().Candidates(),
		NoDiscovery: n.cfg.NoDiscovery, ConnLimit: n.cfg.ConnLimit, Password: n.memory.Password(),
		Secrets: peer.IDsOf(n.memory.Secrets), Shunned: n.memory.Shunned(n.store), TrustedSubnets: n.cfg.TrustedSubnets,
		Settled: n.memory.Settled, Original: n.memory.Mesh.Original, Reached: n.memory.Mesh.Addresses,
		Pins: n.memory.Mesh.Pins, PinsUsed: n.memory.Mesh.PinsUsed, Rulings: n.memory.Mesh.Rulings, Contacts: n.memory.Mesh.Contacts,
		Version: n.memory.Mesh.Version, MTU: uint16(n.cfg.MTU), Ephemeral: n.cfg.Ephemeral,
	}
	if n.isNewcomer() {
		cfg.Capabilities |= peer.CapNewcomer
	}
	if len(n.cfg.Discovery) > 0 {
		cfg.Capabilities |= peer.CapDiscovery
	}
	if n.cfg.UsesAES() {
		cfg.Capabilities |= peer.CapAES
	}
	if n.sessions.Fast.Core != nil {
		cfg.Capabilities |= peer.CapFast | n.sessions.Fast.Encryption.Capabilities()
		cfg.TunnelKey = n.sessions.Fast.Encryption.Tunnels.Key()
	}
	if n.memory.Crashed || n.cfg.Resume {
		cfg.KnownAddresses = n.memory.Mesh.Addresses
	}
	cfg.SparseAbove, _ = strconv.Atoi(os.Getenv("WEAVE_TEST_SPARSE_ABOVE")) // lets tests form a sparse network of few hosts
	cfg.Rand = coreloop.NewRand()
	return cfg
}

// listenTCP opens the control listeners.
func (n *node) listenTCP(ctx context.Context) error {
	var err error
	n.transport, err = control.New(control.Config{
		Private: n.memory.Identity.X25519Private(), PSKs: cluster.PSKsOf(n.memory.Secrets),
		Port: uint16(n.cfg.Port), Source: n.cfg.Host, Log: n.log.With("part", "control"),
		Data: n.receiveStream, Grant: n.grant, Take: func(answer []byte) { n.secrets.Take(ctx, answer) },
		Answered: func(target string) { queue.Offer[peer.Input](n.mesh.In, peer.DialAnswered{Address: target}) },
	})
	if err != nil {
		return err
	}
	n.dp.Stream = n.sendStream
	for i := range len(datapath.SocketPair{}) {
		bind, want := n.cfg.BindAddr(i == 1)
		if !want {
			continue
		}
		if _, err := n.transport.Listen(bind); err != nil && !errors.Is(err, control.ErrFamily) {
			return explainListen(err)
		}
	}
	return nil
}

// receiveStream queues a data message that arrived on a control connection. It never blocks: if the queue is full, the message is dropped
// like a datagram.
func (n *node) receiveStream(d control.Data) {
	if !queue.Offer(n.dp.Streams, datapath.Streamed{From: datapath.StreamOrigin(d.Conn.ID()), Bytes: d.Message}) {
		n.dp.Counters.Add(datapath.DropStream, 1)
	}
}

// sendStream sends a data message on a control connection.
func (n *node) sendStream(conn uint64, msg []byte) {
	if !n.transport.SendData(conn, msg) {
		n.dp.Counters.Add(datapath.DropStream, 1)
	}
}

// addresses returns the source of the addresses at which peers can reach this host.
func (n *node) addresses() cluster.HostAddresses {
	return cluster.HostAddresses{Cfg: n.cfg, Log: n.log}
}
