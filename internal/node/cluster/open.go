package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	mathrand "math/rand/v2"
	"os"
	"strconv"

	"weave.example/weave/internal/node/cluster/calls"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/internal/node/part"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/peer"
	"weave.example/weave/peer/control"
)

// Parts are the parts that connect this host to the others.
type Parts struct {
	*part.Daemon
	plane *dataplane.Parts
	later Later

	Memory        *Memory
	HostAddresses HostAddresses
	Transport     *control.Transport
	Mesh          *Mesh
	Secrets       *Secrets
	Door          *Door // nil unless this host is a newcomer
	Calls         *calls.Calls
}

// Later is what the mesh needs of parts that open after it. It calls the functions only once the loops run.
type Later struct {
	Newcomer    bool                                   // this host must take the state of the next network that it meets
	Checked     <-chan struct{}                        // closed once an invited host may connect; nil without an invitation
	HasPast     func() bool                            // see Mesh.CloseDoor
	Entry       func(context.Context) ([]string, bool) // see Mesh.Entry
	RangeOwners func() map[peer.Name]string            // the nicknames of the hosts that own addresses
}

// Open opens the control connections, the mesh, and the calls between hosts.
func Open(ctx context.Context, d *part.Daemon, plane *dataplane.Parts, memory *Memory, later Later) (*Parts, error) {
	ps := &Parts{Daemon: d, plane: plane, later: later, Memory: memory, HostAddresses: HostAddresses{Cfg: d.Cfg, Log: d.Log}}
	return ps, d.Open(ctx,
		part.Always("open the control plane", ps.openControl),
		part.Always("open calls between hosts", ps.openCalls),
	)
}

// openControl creates the control listeners and the mesh.
func (ps *Parts) openControl(ctx context.Context, p *part.Part) error {
	if err := ps.listenTCP(ctx); err != nil {
		return err
	}
	ps.Mesh = &Mesh{
		Mesh: peer.NewMesh(ps.meshConfig()), Transport: ps.Transport, Store: ps.Store, Sessions: ps.plane.Sessions,
		Cluster: ps.Cfg.KeepPasswords, Log: ps.Log.With("part", "mesh"), In: make(chan peer.Input, 256),
		Events: make(chan control.Event, 256), Refused: RefusedLog{}, Entry: ps.later.Entry,
	}
	if ps.later.Newcomer {
		ps.Door = ps.Mesh.CloseDoor(ps.later.Checked != nil, ps.later.HasPast)
	}
	ps.plane.Sessions.Report = ps.Mesh.In
	ps.Secrets = ps.Mesh.OpenSecrets(*ps.Memory, ps.HostAddresses)
	ps.Mesh.Step(peer.Connect{Targets: ps.Memory.Targets(ps.Cfg), Replace: true})
	p.Loop(part.Carry, "serve control connections", func(ctx context.Context) error {
		if ps.later.Checked != nil {
			select {
			case <-ps.later.Checked:
			case <-ctx.Done(): // Run closes the listeners
			}
		}
		if err := ps.Transport.Run(ctx, ps.Mesh.Events); ctx.Err() == nil {
			return err
		}
		return nil
	})
	p.Loop(part.Carry, "run the mesh", ps.Mesh.Run)
	p.Loop(part.Decide, "resolve the peers' host names", ps.Mesh.WatchTargets)
	p.Loop(part.Decide, "announce a slow stop", ps.Mesh.AnnounceStop)
	p.Loop(part.Decide, "manage passwords", ps.Secrets.Run)
	p.Loop(part.Decide, "give an open network a password", ps.Secrets.CloseNetwork)
	p.Loop(part.Decide, "pair with targets", ps.Secrets.Pair)
	p.Loop(part.Decide, "watch the host's addresses", func(ctx context.Context) error { return ps.Mesh.WatchAddresses(ctx, ps.HostAddresses) })
	p.Operations = ps.Secrets.Operations()
	p.Describe = ps.describeMesh
	p.Warnings = func(ctx context.Context) []string {
		return ps.Mesh.AfterEntry(ctx, func() []string { return ps.Secrets.LaunchWarnings(ctx) })
	}
	p.Reset = func(ctx context.Context) error {
		if !ps.Leaving.Load() {
			return ps.Mesh.Apply(ctx, peer.Reset{Peer: ps.Name})
		}
		return ps.Mesh.Leave(ctx) // the later parts have sent their last messages
	}
	return nil
}

func (ps *Parts) meshConfig() peer.Config {
	cfg := peer.Config{
		Identity: ps.Identity, Name: ps.Name, Nickname: ps.Cfg.Nickname,
		Incarnation: mathrand.Uint64(), Port: uint16(ps.Cfg.Port), PortFound: ps.Cfg.PortFound, Addresses: ps.HostAddresses.Candidates(),
		NoDiscovery: ps.Cfg.NoDiscovery, ConnLimit: ps.Cfg.ConnLimit, Password: ps.Memory.Password(),
		Secrets: peer.IDsOf(ps.Memory.Secrets), Shunned: ps.Memory.Shunned(ps.Store), TrustedSubnets: ps.Cfg.TrustedSubnets,
		Settled: ps.Memory.Settled, Original: ps.Memory.Mesh.Original, Reached: ps.Memory.Mesh.Addresses,
		Pins: ps.Memory.Mesh.Pins, PinsUsed: ps.Memory.Mesh.PinsUsed, Rulings: ps.Memory.Mesh.Rulings, Contacts: ps.Memory.Mesh.Contacts,
		Version: ps.Memory.Mesh.Version, MTU: uint16(ps.Cfg.MTU), Ephemeral: ps.Cfg.Ephemeral,
	}
	if ps.later.Newcomer {
		cfg.Capabilities |= peer.CapNewcomer
	}
	if len(ps.Cfg.Discovery) > 0 {
		cfg.Capabilities |= peer.CapDiscovery
	}
	if ps.Cfg.UsesAES() {
		cfg.Capabilities |= peer.CapAES
	}
	if ps.plane.Sessions.Fast.Core != nil {
		cfg.Capabilities |= peer.CapFast | ps.plane.Sessions.Fast.Encryption.Capabilities()
		cfg.TunnelKey = ps.plane.Sessions.Fast.Encryption.Tunnels.Key()
	}
	if ps.Memory.Crashed || ps.Cfg.Resume {
		cfg.KnownAddresses = ps.Memory.Mesh.Addresses
	}
	cfg.SparseAbove, _ = strconv.Atoi(os.Getenv("WEAVE_TEST_SPARSE_ABOVE")) // lets tests form a sparse network of few hosts
	cfg.Rand = NewRand()
	return cfg
}

// listenTCP opens the control listeners.
func (ps *Parts) listenTCP(ctx context.Context) error {
	var err error
	ps.Transport, err = control.New(control.Config{
		Private: ps.Identity.X25519Private(), PSKs: PSKsOf(ps.Memory.Secrets),
		Port: uint16(ps.Cfg.Port), Source: ps.Cfg.Host, Log: ps.Log.With("part", "control"),
		Data: ps.receiveStream, Grant: ps.grant, Take: func(answer []byte) { ps.Secrets.Take(ctx, answer) },
		Answered: func(target string) { queue.Offer[peer.Input](ps.Mesh.In, peer.DialAnswered{Address: target}) },
	})
	if err != nil {
		return err
	}
	ps.plane.Data.Stream = ps.sendStream
	for i := range len(datapath.SocketPair{}) {
		bind, want := ps.Cfg.BindAddr(i == 1)
		if !want {
			continue
		}
		if _, err := ps.Transport.Listen(bind); err != nil && !errors.Is(err, control.ErrFamily) {
			return dataplane.ExplainListen(err)
		}
	}
	return nil
}

// grant admits an invited host. If that one joins, this host is its network, even if it never had a peer.
func (ps *Parts) grant(psk, static [32]byte) []byte {
	gift, joins := ps.Secrets.Grant(psk, static)
	if joins && ps.Door != nil {
		ps.Door.Host()
	}
	return gift
}

// receiveStream queues a data message that arrived on a control connection. It never blocks: if the queue is full, the message is dropped
// like a datagram.
func (ps *Parts) receiveStream(d control.Data) {
	if !queue.Offer(ps.plane.Data.Streams, datapath.Streamed{From: datapath.StreamOrigin(d.Conn.ID()), Bytes: d.Message}) {
		ps.plane.Data.Counters.Add(datapath.DropStream, 1)
	}
}

// sendStream sends a data message on a control connection.
func (ps *Parts) sendStream(conn uint64, msg []byte) {
	if !ps.Transport.SendData(conn, msg) {
		ps.plane.Data.Counters.Add(datapath.DropStream, 1)
	}
}

// openCalls opens the calls between hosts. They serve those operations of all parts that have a method.
func (ps *Parts) openCalls(_ context.Context, p *part.Part) error {
	ps.Calls = calls.New(ps.Identity, calls.Mesh{View: ps.Mesh.View.Load, Send: ps.Mesh.Submit})
	ps.Mesh.Subscribe(peer.ChannelCalls, ps.Calls.Receive)
	p.Do(part.Decide, func(context.Context) { ps.Calls.Serve(ps.All.Operations()...) })
	p.Loop(part.Answer, "answer other hosts", ps.Calls.Run)
	return nil
}

// NewRand returns an unpredictable source of randomness for a core.
func NewRand() mathrand.Source {
	var seed [32]byte
	_, _ = rand.Read(seed[:]) // crypto/rand never fails
	return mathrand.NewChaCha8(seed)
}
