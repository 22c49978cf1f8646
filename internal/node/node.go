package node

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	mathrand "math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/allocator"
	"weave.example/weave/internal/node/calls"
	clientloop "weave.example/weave/internal/node/clients"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/containers"
	"weave.example/weave/internal/node/coreloop"
	"weave.example/weave/internal/node/datapath"
	"weave.example/weave/internal/node/endpoints"
	"weave.example/weave/internal/node/enginenets"
	"weave.example/weave/internal/node/expose"
	"weave.example/weave/internal/node/links"
	"weave.example/weave/internal/node/mesh"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/networks"
	"weave.example/weave/internal/node/paths"
	"weave.example/weave/internal/node/podmannets"
	"weave.example/weave/internal/node/podpolicies"
	"weave.example/weave/internal/node/policies"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/internal/node/rootless"
	"weave.example/weave/internal/resident"
	"weave.example/weave/internal/store"
	"weave.example/weave/ipam"
	"weave.example/weave/peer"
	"weave.example/weave/peer/clients"
	"weave.example/weave/peer/control"
	"weave.example/weave/peer/session"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/stack"
	overlay "weave.example/weave/stack/host"
	"weave.example/weave/tun"
)

// node is a running daemon. Its exported methods implement the API.
type node struct {
	cfg    config.Config
	log    *slog.Logger
	store  *store.Store
	memory mesh.Memory

	host      wiring           // wires containers to the default network
	bridge    *netlink.Host    // host with root; else nil
	rootless  *rootless.Wiring // host without root; else nil
	tap       *tun.Device      // the bridge's uplink; nil without root
	dp        *datapath.Dataplane
	transport *control.Transport
	secrets   *mesh.Secrets

	mesh       *mesh.Loop
	sessions   *paths.SessionLoop
	containers *containers.Containers
	engines    *containers.Engines
	ipam       *allocator.Loop    // nil if addresses are not allocated
	names      *names.Loop        // nil if names are not served
	proxy      *containers.Proxy  // nil if the Docker API is not proxied
	presence   *rootless.Presence // the host's TCP/IP stack; nil with root
	exposure   *expose.Exposure
	policy     *policies.Loop
	pods       *podpolicies.Loop // nil unless Kubernetes network policies are enforced
	guard      *links.Guard      // repairs the bridge; nil without root
	ports      *ports.Ports
	catalogue  *networks.Loop
	podman     *podmannets.Networks
	endpoints  *endpoints.Endpoints

	clients       *clientloop.Catalogue
	clientGateway *clientloop.Gateway
	locals        func() []netip.Prefix // see netlink.Host.Locals; nil without root

	calls    *calls.Calls
	survey   api.Surveyor
	captures api.Capturer
	traces   api.Tracer
	allHosts api.AllHosts

	ready, resetting, restoring atomic.Bool
	stop                        context.CancelFunc
}

// Run runs the daemon. It returns nil after ctx or the API has stopped it, and an error if it cannot start or continue. An error of the
// start names the step that failed and wraps its cause.
func Run(ctx context.Context, cfg config.Config) error {
	cfg, err := cfg.WithDefaults()
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	n := &node{cfg: cfg, log: cfg.Log, stop: stop}
	defer n.close()
	if err := n.open(ctx); err != nil {
		return err
	}
	if err := n.run(ctx); err != nil {
		return err
	}
	if !n.resetting.Load() {
		n.sessions.Resign()
	}
	mesh.End(n.store)
	if n.restoring.Load() {
		return errRestored
	}
	return nil
}

// open acquires the daemon's resources in dependency order. It stops at the first step that fails and names it in the error; close releases
// what was acquired.
func (n *node) open(ctx context.Context) error {
	for _, step := range []struct {
		name string
		run  func() error
	}{
		{"create the directories", n.makeDirs},
		{"open the state file", func() (err error) { n.store, err = store.OpenAs(n.cfg.Paths.Store(), api.Version); return err }},
		{"load the saved state", func() (err error) { n.memory, err = mesh.Recall(n.store, n.cfg); return err }},
		{"use the invitation", func() error { return n.memory.Redeem(ctx, n.store, &n.cfg) }},
		{"choose the MTU", n.chooseMTU},
		{"open the data plane", n.openData},
		{"set up the host's interfaces", n.openHost},
		{"open the kernel path", n.openFast},
		{"load containers' interfaces", func() error { return n.openPorts(ctx) }},
		{"open the control plane", n.openControl},
		{"open the address allocator", n.openAddresses},
		{"load the networks", n.openCatalogue},
		{"load Podman's networks", n.openPodman},
		{"open the name server", func() error { return n.openNames(ctx) }},
		{"load the containers", n.openContainers},
		{"load the clients", n.openClients},
		{"load the policy", n.openPolicy},
		{"follow Kubernetes network policies", n.openPods},
		{"open calls between hosts", n.openCalls},
		{"open the Docker proxy", func() (err error) { n.proxy, err = containers.OpenProxy(n.engines); return err }},
	} {
		began := time.Now()
		if err := step.run(); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
		n.log.Debug(step.name, "part", "start", "took", time.Since(began))
	}
	mesh.Begin(n.store, n.cfg)
	return nil
}

func (n *node) makeDirs() error {
	if err := os.MkdirAll(n.cfg.Paths.State, 0o700); err != nil {
		return err
	}
	return os.MkdirAll(n.cfg.Paths.Run, 0o700)
}

// chooseMTU sets the initial MTU for --mtu auto.
func (n *node) chooseMTU() (err error) {
	if n.cfg.AutoMTU {
		n.cfg.MTU, err = links.FirstMTU(n.store)
	}
	return err
}

// openData creates the switch, the UDP sockets and the session loop.
func (n *node) openData() error {
	clock := session.NewClock(time.Now())
	sw := stack.Config{Seed: mathrand.Uint64(), MaxAge: paths.Ageing}
	if n.cfg.Rootless {
		sw.PerPort = datapath.ContainerLimits // not with a bridge: all its containers share one port
	}
	n.dp = datapath.NewDataplane(stack.NewSwitch(sw), clock)
	n.dp.Self, n.dp.OwnStack = n.memory.Name, n.cfg.Rootless
	if err := n.listenUDP(); err != nil {
		return err
	}
	machine, err := session.New(session.Config{
		Private: n.memory.Identity.X25519Private(), Rand: rand.Reader, Clock: clock, NoAES: !n.cfg.UsesAES(), StdAES: n.cfg.Cipher == config.CipherStdAES,
		Limits: session.Limits{RekeyTimeoutMax: paths.HandshakeTimeoutMax},
	})
	if err != nil {
		return err
	}
	n.sessions = &paths.SessionLoop{
		DP: n.dp, Machine: machine, Self: machine.PublicKey(),
		Out: datapath.NewOutput(n.dp, n.dp.Sockets[0], datapath.ReplyArena, datapath.NumberSessions), Log: n.log.With("part", "sessions"),
		Wake: make(chan struct{}, 1), Book: paths.NewPeerBook(), Idle: paths.EngagedFor, Returning: len(n.memory.Mesh.Addresses) > 0,
	}
	n.sessions.Accept(n.memory.Secrets)
	return nil
}

// openHost creates the TAP device and the bridge, or their replacements without root. The TAP comes first: only one process can hold it, so
// it locks the bridge against other daemons.
func (n *node) openHost() (err error) {
	if n.cfg.Rootless {
		return n.openUserHost()
	}
	own, tap, err := links.OpenTap(n.store, n.cfg)
	n.tap = tap
	if err != nil {
		return err
	}
	if why := n.tap.Fallback(); why != nil {
		n.log.Warn("the kernel refuses TAP offloads; going on slowly without", "err", why)
	}
	n.dp.AddLocal(&datapath.LocalPort{Port: datapath.TapPort, Queues: n.tapQueues(), Vital: true})
	n.bridge, err = netlink.Open(netlink.Config{
		Bridge: own.Bridge, MAC: n.memory.Name[:], MTU: n.cfg.MTU, Tunnels: n.cfg.Paths.Tunnels(), Segments: n.cfg.Paths.Segments(),
	}, n.log.With("part", "netlink"))
	if err != nil {
		return err
	}
	n.host = n.bridge
	if err := n.bridge.EnsureBridge(); err != nil {
		return err
	}
	if err := n.bridge.AddUplink(n.tap.Name()); err != nil {
		return err
	}
	return names.OpenService(n.bridge, n.cfg.Names, n.hostService())
}

// hostService returns the name server's address for programs on the host. Without a bridge they cannot reach it.
func (n *node) hostService() netip.Addr {
	if n.bridge == nil {
		return runtime.ServiceAddress()
	}
	return links.ServiceAddress(n.bridge.Name())
}

func (n *node) rootlessConfig() rootless.Config {
	return rootless.Config{
		MAC: n.memory.Name[:], MTU: n.cfg.MTU, Names: n.cfg.Names.Domain != "", OwnerID: ports.OwnerID, Log: n.log.With("part", "namespaces"),
	}
}

// openUserHost creates the wiring and the TCP/IP stack of a daemon without root.
func (n *node) openUserHost() (err error) {
	cfg := n.rootlessConfig()
	if n.cfg.Egress {
		cfg.Egress = &overlay.EgressConfig{
			DeniedPorts: []uint16{uint16(n.cfg.Port)},
			Allow: func(_, network string, to netip.AddrPort) bool { // overlay addresses must not be dialled outside
				c := n.cfg.Addresses
				return !(c.Range.IsValid() && c.Range.Contains(to.Addr())) && !(c.V6.IsValid() && c.V6.Contains(to.Addr())) &&
					!isTunnel(n.mesh.View.Load(), network, to)
			},
		}
	}
	n.rootless, n.presence, err = rootless.Open(n.dp, cfg)
	n.host = n.rootless
	return err
}

// openControl creates the control listeners and the mesh.
func (n *node) openControl() error {
	if err := n.listenTCP(); err != nil {
		return err
	}
	n.mesh = &mesh.Loop{
		Mesh: peer.NewMesh(n.meshConfig()), Transport: n.transport, Store: n.store, Sessions: n.sessions,
		Log: n.log.With("part", "mesh"), In: make(chan peer.Input, 256), Events: make(chan control.Event, 256), Refused: mesh.RefusedLog{},
	}
	n.sessions.Report = n.mesh.In
	n.secrets = n.mesh.OpenSecrets(n.memory, n.addresses())
	n.mesh.Step(peer.Connect{Targets: n.memory.Targets(n.cfg), Replace: true})
	return nil
}

func (n *node) meshConfig() peer.Config {
	cfg := peer.Config{
		Capabilities: peer.CapNewPassword | peer.CapSegments | peer.CapLight | peer.CapCalls,
		Identity:     n.memory.Identity, Name: n.memory.Name, Nickname: n.cfg.Nickname,
		Incarnation: mathrand.Uint64(), Port: uint16(n.cfg.Port), PortFound: n.cfg.PortFound, Addresses: n.addresses().Candidates(),
		NoDiscovery: n.cfg.NoDiscovery, ConnLimit: n.cfg.ConnLimit, Password: n.memory.Password(),
		Secrets: peer.IDsOf(n.memory.Secrets), Shunned: peer.IDsOf(n.memory.Aside), TrustedSubnets: n.cfg.TrustedSubnets,
		Settled: n.memory.Settled, MaybeCopied: n.memory.MaybeCopied, Original: n.memory.Mesh.Original, Reached: n.memory.Mesh.Addresses,
		Pins: n.memory.Mesh.Pins, PinsUsed: n.memory.Mesh.PinsUsed, Rulings: n.memory.Mesh.Rulings, Version: n.memory.Mesh.Version, MTU: uint16(n.cfg.MTU),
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
	cfg.Rand = coreloop.NewRand()
	return cfg
}

// openAddresses opens the allocator, if a range is configured.
func (n *node) openAddresses() error {
	if !n.cfg.Addresses.Range.IsValid() {
		return nil
	}
	var lacks bool
	if n.cfg.Addresses, lacks = n.cfg.Addresses.WithoutV6(); lacks {
		n.log.Info("this kernel has no IPv6: containers get IPv4 addresses only")
	}
	n.ipam = allocator.Open(n.cfg.Addresses, ipam.Config{Name: n.memory.Name, Nickname: n.cfg.Nickname}, n.store, n.mesh, n.log.With("part", "ipam"))
	return nil
}

// openNames opens the name catalogue and the name server, if a domain is configured.
func (n *node) openNames(ctx context.Context) (err error) {
	if n.cfg.Names.Domain == "" {
		return nil
	}
	host := names.Host{
		Name: n.memory.Name, Boot: containers.BootID(), Cfg: n.cfg.Names, Store: n.store, Mesh: n.mesh, Bridge: n.bridge, Own: n.hostService(), Visible: n.mayResolve,
		Joined: len(n.memory.Mesh.Addresses) > 0,
		Asked: func(ctx context.Context) (netip.Addr, stack.MAC, bool) {
			select {
			case q := <-n.dp.Questions:
				return q.Target, q.By, true
			case <-ctx.Done():
				return netip.Addr{}, stack.MAC{}, false
			}
		},
		Log: n.log.With("part", "names"),
	}
	if n.presence != nil {
		host.Stack = n.presence
	}
	n.names, err = names.Open(ctx, host)
	return err
}

// openContainers opens the parts that attach containers and expose the host to them.
func (n *node) openContainers() (err error) {
	var subnets *enginenets.Subnets
	if n.ipam != nil {
		subnets = &enginenets.Subnets{Range: n.cfg.Addresses.Range, Addresses: n.ipam, Reserved: n.reserved, Endpoints: n.ports.Endpoints, Log: n.log.With("part", "networks")}
	}
	n.containers, err = containers.Open(containers.Host{
		Cfg: n.cfg, Store: n.store, Ports: n.ports, Bridge: n.bridge, Resolve: n.host.Resolve, Addresses: n.ipam, Subnets: subnets, Names: n.names,
		Catalogue: catalogue{n.catalogue, config.EngineDocker}, SwarmCatalogue: catalogue{n.catalogue, engineSwarm}, Log: n.log,
	})
	if err != nil {
		return err
	}
	n.engines = containers.NewEngines(n.containers)
	n.exposure = expose.New(expose.Host{
		Cfg: n.cfg, Store: n.store, Bridge: n.bridge, Presence: n.presence, Wiring: n.rootless, Containers: n.containers,
		Addresses: n.ipam, Names: n.names, Log: n.log,
	})
	n.openEndpoints()
	if n.ipam != nil {
		n.ipam.Readdress = n.exposure.Readdress
		n.ipam.Reap = func(ctx context.Context) (bool, error) { return n.containers.Reap(ctx, "") }
	}
	return nil
}

// openPolicy restores the saved policy and enforces it.
func (n *node) openPolicy() error {
	n.policy = policies.Open(policies.Host{
		Name: n.memory.Name, Store: n.store, Mesh: n.mesh, Bridge: n.bridge, Data: n.dp, Ends: n.exposure, HostOwnerID: expose.OwnerID,
		Clients: n.policyClients,
	}, n.log.With("part", "policy"))
	n.ports.Changed = func(ownerID string) { n.policy.Touch(ownerID) }
	if n.names != nil {
		n.names.Changed = n.policy.Touch
	}
	return nil
}

// run starts all loops and waits for them. The loops that carry frames start first and stop last, so frames flow during work whose duration
// grows with the number of containers.
func (n *node) run(ctx context.Context) error {
	server, err := api.Listen(api.Config{
		Socket:   filepath.Join(n.cfg.Paths.Run, api.SocketName),
		Spare:    filepath.Join(n.cfg.Paths.State, "run", api.SocketName),
		HTTPAddr: n.cfg.Listeners.HTTP, StatusAddr: n.cfg.Listeners.Status,
		Instance: n.cfg.Instance, Log: n.log.With("part", "api"),
	}, n.backends())
	if err != nil {
		return fmt.Errorf("open the API socket: %w", err)
	}
	n.allowLongFrames()
	workers, err := datapath.NewWorkers(n.dp, n.cfg.Queues, n.noOffloads())
	if err != nil {
		return fmt.Errorf("create the workers: %w", err)
	}
	carrying, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	carriers, carrying := errgroup.WithContext(carrying)
	n.startTraffic(carrying, carriers, workers)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(carrying, cancel) // stop the other loops if one of these fails
	err = n.serve(ctx, server)
	if err == nil && carrying.Err() == nil && !n.resetting.Load() {
		if err := n.names.Bequeath(n.cfg.Program, n.cfg.Paths.Run); err != nil {
			n.log.Warn("containers get no names of the network until weave runs again", "err", err)
		}
	}
	n.ports.StopIntercepting()
	stop()
	return errors.Join(carriers.Wait(), err)
}

// startTraffic starts the loops that carry frames to and from peers.
func (n *node) startTraffic(ctx context.Context, g *errgroup.Group, workers []*datapath.Worker) {
	spawn(ctx, g, "serve control connections", func(ctx context.Context) error { return unlessDone(ctx, n.transport.Run(ctx, n.mesh.Events)) })
	spawn(ctx, g, "run the mesh", n.mesh.Run)
	spawn(ctx, g, "maintain sessions", n.sessions.Run)
	g.Go(func() error { return n.loopError("kernel path", n.sessions.Fast.Run(ctx)) })
	if n.dp.Long != nil {
		g.Go(func() error { return n.dp.Long.Run(ctx, n.ports.TakesLong) })
	}
	datapath.RaiseMaxProcs(len(workers))
	for _, l := range workers {
		g.Go(func() error { return n.loopError("data plane", l.Run(ctx)) })
	}
	g.Go(func() error { return datapath.NewStreamWorker(n.dp, n.noOffloads()).Run(ctx) })
}

// serve runs all other loops. It starts answering the API once existing containers are taken over.
func (n *node) serve(ctx context.Context, server *api.Server) error {
	g, ctx := errgroup.WithContext(ctx)
	spawn(ctx, g, "release memory", tidy)
	spawn(ctx, g, "watch the disk", n.watchDisk)
	spawn(ctx, g, "resolve the peers' host names", n.mesh.WatchTargets)
	spawn(ctx, g, "enforce the policy", n.policy.Run)
	spawn(ctx, g, "manage passwords", n.secrets.Run)
	spawn(ctx, g, "manage networks", n.catalogue.Run)
	spawn(ctx, g, "manage clients", n.clients.Run)
	spawn(ctx, g, "serve clients", n.clientGateway.Run)
	spawn(ctx, g, "apply the policy to clients", func(ctx context.Context) error {
		return n.clients.Follow(ctx, func([]clients.Status) { n.policy.Wake() })
	})
	spawn(ctx, g, "watch the host's addresses", func(ctx context.Context) error { return n.mesh.WatchAddresses(ctx, n.addresses()) })
	if n.ipam != nil {
		spawn(ctx, g, "allocate addresses", n.ipam.Run)
		spawn(ctx, g, "reserve the addresses of networks and clients", n.excludeAddresses)
	}
	if n.names != nil {
		spawn(ctx, g, "serve names", n.names.Run)
	}
	if n.pods != nil {
		for _, pod := range n.containers.Pods() { // the cluster may not list their addresses yet
			n.pods.Restore(pod)
		}
		spawn(ctx, g, "follow Kubernetes network policies", n.pods.Run)
	}
	g.Go(func() error {
		n.restoreNames(ctx)
		spawn(ctx, g, "register clients", n.clients.Register)
		done := n.names.Inherit(n.cfg.Paths.Run)
		n.ports.StartIntercepting()
		done()
		n.ports.TakeOver(ctx)
		n.watchInterfaces(ctx, g)
		n.containers.LetDockerForwardFirst(ctx, g)
		n.takeOver(ctx)
		n.containers.StartNetworks(ctx, g)
		n.endpoints.CatchUp(ctx)
		n.containers.StartSwarm(ctx, g)
		spawn(ctx, g, "follow the container engines", func(ctx context.Context) error {
			defer func() {
				if n.resetting.Load() {
					n.engines.Abandon()
				}
			}()
			return n.engines.Run(ctx)
		})
		if n.proxy != nil {
			spawn(ctx, g, "serve the Docker proxy", n.proxy.Run)
		}
		spawn(ctx, g, "route to sites", n.routeSites)
		spawn(ctx, g, "maintain services", n.exposure.Run)
		if n.presence != nil {
			spawn(ctx, g, "run the host's stack", n.presence.Run)
		}
		n.containers.AwaitNetworks(ctx)
		resident.GiveBack() // frees the memory used during the start
		n.ready.Store(true)
		n.log.Info("running", "name", n.memory.Name, "nickname", n.cfg.Nickname, "port", n.cfg.Port, "instance", n.cfg.Instance)
		spawn(ctx, g, "answer other hosts", n.calls.Run)
		spawn(ctx, g, "serve the API", server.Run)
		return nil
	})
	return g.Wait()
}

// watchInterfaces starts the loops that maintain containers' interfaces.
func (n *node) watchInterfaces(ctx context.Context, g *errgroup.Group) {
	spawn(ctx, g, "maintain containers' interfaces", n.ports.Run)
	spawn(ctx, g, "clean up after containers", n.containers.CleanUp)
	spawn(ctx, g, "maintain Podman's networks", n.podman.Run)
	if n.bridge != nil {
		g.Go(func() error { return n.loopError("interfaces", n.guard.Run(ctx)) })
	}
	if n.cfg.AutoMTU {
		mtu := links.MTU{Bridge: n.bridge, Resize: n.ports.Resize, Mesh: n.mesh, Sessions: n.sessions, Expected: n.ipam.HasSpace, Store: n.store, Log: n.log}
		spawn(ctx, g, "adjust the MTU", mtu.Run)
	}
}

// allowLongFrames enables frames above 64 KB if the wiring supports them. It must be called before the workers are created.
func (n *node) allowLongFrames() {
	if _, ok := n.host.(datapath.LongTaker); ok {
		n.dp.Long = datapath.NewLongFrames()
	}
}

// restoreNames registers the names of the previous run, and then lets other hosts learn them. Queries wait for it, so it comes before the
// work that enters every container.
func (n *node) restoreNames(ctx context.Context) {
	if err := n.names.Restore(ctx, n.containers.Alive()); err != nil {
		n.log.Warn("not every name could be taken over", "err", err)
	}
	n.clients.RestoreNames(ctx)
	n.names.Announce(ctx)
}

// takeOver restores the addresses, services and exposure of the previous run. Failures are logged.
func (n *node) takeOver(ctx context.Context) {
	if err := n.containers.Adopt(ctx, expose.OwnerID); err != nil {
		n.log.Warn("not every address could be taken over", "err", err)
	}
	if err := n.exposure.Services.Restore(); err != nil {
		n.log.Warn("not every service could be taken over", "err", err)
	}
	if err := n.exposure.Restore(ctx); err != nil {
		n.log.Warn("not everything that was exposed could be taken over", "err", err)
	}
	n.names.Prune(ctx, n.containers.Alive()) // ports.TakeOver may have found more containers gone
}

// noOffloads reports whether frames for local ports must be segmented and checksummed first.
func (n *node) noOffloads() bool { return n.tap != nil && !n.tap.Offloads() }

func (n *node) tapQueues() []datapath.TapQueue {
	var all []datapath.TapQueue
	for _, q := range n.tap.Queues() {
		all = append(all, q)
	}
	return all
}

// spawn runs a loop in g. If the loop fails, the error names its job.
func spawn(ctx context.Context, g *errgroup.Group, job string, loop func(context.Context) error) {
	g.Go(func() error {
		if err := loop(ctx); err != nil {
			return fmt.Errorf("%s: %w", job, err)
		}
		return nil
	})
}

// loopError adds a loop's name to its error. It ignores errors during a reset, which removes the TAP on purpose.
func (n *node) loopError(what string, err error) error {
	if err == nil || n.resetting.Load() {
		return nil
	}
	return fmt.Errorf("%s: %w", what, err)
}

func unlessDone(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// close releases what open acquired, also after open has failed.
func (n *node) close() {
	if n.sessions != nil {
		n.sessions.Machine.Close()
		n.sessions.Fast.Close()
	}
	if n.ports != nil {
		n.ports.Close()
	}
	if n.tap != nil {
		n.tap.Close()
	}
	if n.dp != nil {
		n.dp.CloseSockets()
	}
	if n.names != nil {
		n.names.Close()
	}
	if n.proxy != nil {
		n.proxy.Close()
	}
	if n.presence != nil {
		n.presence.Close()
	}
	if n.bridge != nil {
		n.bridge.Close()
	}
	if n.store == nil {
		return
	}
	if err := n.store.Close(); err != nil && !n.resetting.Load() {
		n.log.Warn("the last changes of the state are lost", "err", err)
	}
	if n.resetting.Load() {
		_ = store.Remove(n.cfg.Paths.Store())
	}
}
