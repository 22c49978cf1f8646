package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/server"
	"weave.example/weave/internal/node/access"
	"weave.example/weave/internal/node/access/clients"
	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/cluster/calls"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/internal/node/drivers"
	"weave.example/weave/internal/node/drivers/docker"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/join"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/observe"
	"weave.example/weave/internal/node/policies"
	"weave.example/weave/internal/node/wiring"
	"weave.example/weave/internal/node/wiring/keeper"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/node/wiring/rootless"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/resident"
	"weave.example/weave/peer/control"
	"weave.example/weave/peer/link"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/tun"
)

// node is a running daemon: its parts, and what later parts need of earlier ones.
type node struct {
	cfg   config.Config
	log   *slog.Logger
	parts parts
	guest Guest // may be nil

	failures *failure.Board // of log

	store  *store.Store
	memory cluster.Memory
	found  *checkpoint // the state to return to if a part cannot be opened; nil once all are open

	keeper    *keeper.Keeper
	closeTaps func()             // closes the inherited TAPs that no port has taken
	host      ports.Wiring       // wires containers to the default network
	bridge    *netlink.Host      // host with root; else nil
	tap       *tun.Device        // the bridge's uplink; nil without root
	rootless  *rootless.Wiring   // host without root; else nil
	presence  *rootless.Presence // the host's TCP/IP stack; nil with root
	dp        *datapath.Dataplane
	pins      link.Pins // of the data plane's sockets
	sessions  *dataplane.SessionLoop
	transport *control.Transport
	mesh      *cluster.Mesh
	secrets   *cluster.Secrets
	calls     *calls.Calls
	door      *cluster.Door // nil unless this host is a newcomer
	join      *invitation   // nil unless it uses a new invitation
	entry     *join.Entry

	records   *inventory.Records
	residents *inventory.Residents
	engines   inventory.Engines
	ports     *ports.Ports
	ipam      *addresses.Allocator // nil if addresses are not allocated
	catalogue *addresses.Catalogue
	networks  *ports.Networks
	known     *members.Table
	health    *names.HealthMonitor
	names     *names.Server  // nil if names are not served
	singles   *names.Singles // likewise
	claims    *names.Claims
	naming    *names.Registrar
	clients   *clients.Catalogue
	subnets   *addresses.Subnets // nil if addresses are not allocated
	roster    *policies.Roster
	pods      *policies.PodEnforcer // nil unless Kubernetes network policies are enforced
	policy    *policies.Enforcer
	judge     policies.Judge
	grants    *attach.Granter

	sequence    *attach.Sequence
	ways        *attach.Ways
	releaser    *attach.Releaser
	targets     *attach.Finder
	withdrawals *attach.Withdrawals
	docker      *docker.Part
	hostStack   wiring.Stack
	memberships access.Saved // for the exposure
	exposure    *access.Exposure
	services    *access.Services
	endpoints   *drivers.Endpoints
	verbs       *drivers.Verbs
	watcher     *drivers.Watcher
	tunnels     *clients.Gateway
	locals      func() []netip.Prefix // see netlink.Host.Locals; nil without root
	survey      *observe.Survey

	ready, resetting, leaving, restoring atomic.Bool
	stop                                 context.CancelFunc

	signalled <-chan struct{} // closed when the caller's context ends; nil unless the host may depart
	departing atomic.Bool
}

// An entry is a part that a daemon may have.
type entry struct {
	job     string // for the error if open fails
	present bool
	open    func(context.Context, *part) error
}

const always = true

// stateParts lists the parts that read what the daemon has stored. They complete the configuration.
func (n *node) stateParts() []entry {
	return slices.Concat([]entry{
		{"create the directories", always, n.makeDirs},
		{"check the host's interfaces", !n.cfg.Rootless, refuseOutdated}, // before the state gets a format that other programs cannot read
		{"take the TAPs from the keeper", always, n.inheritTaps},
		{"open the state file", always, n.openStore}, // waits for an earlier daemon to end
	}, n.probes(), []entry{
		{"load the saved state", always, n.recall},
		{"use the invitation", n.cfg.Invitation != "", n.redeem},
		{"choose the MTU", n.cfg.AutoMTU, n.chooseMTU},
	})
}

// networkParts lists all other parts, each after those that it uses.
func (n *node) networkParts() []entry {
	root, cluster := !n.cfg.Rootless, n.cfg.Pods.Node != ""
	return []entry{
		{"check the cipher", n.cfg.UsesAES() && n.cfg.Cipher != config.CipherStdAES, n.checkCipher},
		{"open the data plane", always, n.openData},
		{"set up the host's interfaces", root, n.openHost},
		{"set up the host's interfaces", !root, n.openUserHost},
		{"pin the trusted subnets to their links", len(n.cfg.TrustedSubnets) > 0, n.openPins},
		{"open the kernel path", always, n.openFast},
		{"load the containers", always, n.openRecords},
		{"load containers' interfaces", always, n.openPorts},
		{"load the running containers", always, n.openResidents},
		{"load the host's addresses", always, n.openHostStack},
		{"guard the bridge", root, n.openGuard},
		{"open the control plane", always, n.openControl},
		{"open the address allocator", n.cfg.Addresses.Range.IsValid(), n.openAddresses},
		{"load the networks", always, n.openCatalogue},
		{"load the containers' health", always, n.openHealth},
		{"load the clients", always, n.openClients},
		{"load the single services", n.cfg.Names.Domain != "", n.openSingles},
		{"open the name server", n.cfg.Names.Domain != "", n.openNames},
		{"name the containers", always, n.openNaming},
		{"follow the paths' MTU", n.cfg.AutoMTU, n.openMTU},
		{"open the networks' addresses", n.cfg.Addresses.Range.IsValid(), n.openSubnets},
		{"follow Kubernetes network policies", root && cluster, n.openPods},
		{"remove Kubernetes network policies", root && !cluster, n.removePodRules},
		{"open calls between hosts", always, n.openCalls},
		{"load the policy", always, n.openPolicy},
		{"open the ways onto networks", always, n.openAttach},
		{"load the reserved addresses", always, n.openGrants},
		{"find the addresses in use", n.cfg.Addresses.Range.IsValid(), n.openInUse},
		{"load the withdrawn interfaces", always, n.openWithdrawals},
		{"open Docker's drivers", always, n.openDocker},
		{"take containers' DNS queries", always, n.openResolver},
		{"keep containers' files", always, n.openKeeper},
		{"take over the host's interfaces", always, n.openExposure},
		{"watch the host's firewall", root && !n.cfg.SharesBridge, n.openPassage},
		{"compare the range with the host's subnets", n.cfg.Addresses.Range.IsValid(), n.openOverlaps},
		{"serve the host's programs", !n.cfg.SharesBridge, n.openPrograms},
		{"open the services", always, n.openServices},
		{"serve the plugins", always, n.openEndpoints},
		{"follow the container engines", always, n.openContainers},
		{"load Podman's networks", always, n.openPodman},
		{"follow the ports of Podman's containers", always, n.openProfiles},
		{"open the gateway for clients", always, n.openGateway},
		{"open the status", always, n.openStatus},
		{"open the survey", always, n.openSurvey},
		{"open the list of hosts", always, n.openHosts},
		{"prepare to join a network", always, n.openEntry},
		{"open the list of flows", always, n.openFlows},
		{"open captures", always, n.openCapture},
		{"open traces", always, n.openTrace},
		{"open discovery", len(n.cfg.Discovery) > 0, n.openDiscovery},
		{"open the Docker proxy", always, n.openProxy},
		{"open the guest", n.guest != nil, n.openGuest},
		{"create the workers", always, n.openWorkers},
		{"release memory", always, openTidy},
		{"prepare to leave at shutdown", n.signalled != nil, n.openDeparture},
		{"open the API socket", always, n.openAPI},
	}
}

// Run runs the daemon. It returns nil after ctx or the API has stopped it, and an error if it cannot start or continue. An error of the
// start names the step that failed and wraps its cause.
func Run(ctx context.Context, cfg config.Config) error { return RunWith(ctx, cfg, nil) }

// RunWith is like Run, with one more part.
func RunWith(ctx context.Context, cfg config.Config, guest Guest) error {
	cfg, err := cfg.WithDefaults()
	if err != nil {
		return err
	}
	n := &node{guest: guest}
	n.failures, cfg.Log = failure.NewBoard(cfg.Log)
	n.cfg = cfg
	n.log = cfg.Log
	n.keeper = keeper.New(cfg.Program, cfg.Paths.Run)
	ctx, n.stop = n.lifetime(ctx)
	defer n.stop()
	defer func() { n.parts.close() }()
	defer n.failures.Close()
	if err := n.open(ctx, n.stateParts()); err != nil {
		return err
	}
	if err := n.open(ctx, n.networkParts()); err != nil {
		return err
	}
	n.found = nil
	cluster.BeginRun(n.store, n.cfg)
	if err := n.run(ctx); err != nil {
		return err
	}
	if !n.dismantled() {
		n.sessions.Resign()
	}
	cluster.EndRun(n.store)
	if n.restoring.Load() {
		return errRestored
	}
	if n.join != nil {
		return n.join.failure
	}
	return nil
}

// open opens the parts that are present, and adds them to the daemon. It stops at the first one that fails.
func (n *node) open(ctx context.Context, list []entry) error {
	for _, e := range list {
		if !e.present {
			continue
		}
		began, p := time.Now(), &part{}
		n.parts = append(n.parts, p)
		if err := e.open(ctx, p); err != nil {
			return fmt.Errorf("%s: %w", e.job, err)
		}
		n.log.Debug(e.job, "part", "start", "took", time.Since(began))
	}
	return nil
}

// run takes the parts through all stages, and waits for their loops.
func (n *node) run(ctx context.Context) error {
	carrying, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	carriers, carrying := errgroup.WithContext(carrying)
	n.parts.run(carrying, carriers, carry, carry)

	wanted := ctx
	ctx, cancel := n.entry.Linger(wanted)
	defer cancel()
	context.AfterFunc(carrying, cancel) // stop the other loops if one of these fails
	cores, deciding := errgroup.WithContext(ctx)
	n.parts.run(deciding, cores, decide, decide)
	g, ctx := errgroup.WithContext(deciding)
	n.parts.run(ctx, g, decide+1, enter)
	if wanted.Err() != nil { // as after a failed join, which must not look ready
		<-ctx.Done()
	}
	resident.GiveBack() // frees the memory used during the start
	if ctx.Err() == nil {
		n.ready.Store(true)
		n.log.Info("running", "name", n.memory.Name, "nickname", n.cfg.Nickname, "port", n.cfg.Port, "instance", n.cfg.Instance)
	}
	n.parts.run(ctx, g, answer, answer)

	err := g.Wait()
	n.failures.Close()
	if errors.Is(err, errDeparts) {
		err = nil
		n.depart(deciding)
	}
	cancel()
	err = cmp.Or(cores.Wait(), err)
	n.parts.leave()
	stop()
	return errors.Join(carriers.Wait(), err)
}

func (n *node) makeDirs(context.Context, *part) error {
	if err := os.MkdirAll(n.cfg.Paths.State, 0o700); err != nil {
		return err
	}
	return os.MkdirAll(n.cfg.Paths.Run, 0o700)
}

// openAPI serves the operations and the metrics of all parts, so it is the last of them.
func (n *node) openAPI(_ context.Context, p *part) error {
	p.operations = []api.Handler{
		api.Query(api.GetLaunchWarnings, func(ctx context.Context) (api.Warnings, error) { return n.parts.warnings(ctx), nil }),
		api.Action(api.Stop, func(context.Context, api.None) error {
			n.stop() // the server still answers the requests in flight
			return nil
		}),
		api.Action(api.Reset, func(ctx context.Context, q api.ResetRequest) error {
			n.leaving.Store(q.Leave)
			n.resetting.Store(true) // the state file is removed as the daemon exits
			n.failures.Close()      // an attempt would bring back what the reset removes
			err := n.parts.reset(ctx)
			if err == nil {
				n.stop()
			}
			return err
		}),
	}
	metrics := prometheus.NewRegistry()
	metrics.MustRegister(append(n.parts.metrics(), collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))...)
	key := n.memory.Identity.X25519Private()
	s, err := server.Listen(server.Config{
		Socket:   filepath.Join(n.cfg.Paths.Run, api.SocketName),
		Spare:    filepath.Join(n.cfg.Paths.State, "run", api.SocketName),
		HTTPAddr: n.cfg.Listeners.HTTP, StatusAddr: n.cfg.Listeners.Status, Public: n.cfg.Listeners.Public, Key: key,
		Metrics:  promhttp.HandlerFor(metrics, promhttp.HandlerOpts{}),
		Masked:   promhttp.HandlerFor(masked{metrics, key}, promhttp.HandlerOpts{}),
		Instance: n.cfg.Instance, Log: n.log.With("part", "api"),
	}, n.docker.AfterCreations(n.parts.operations()))
	if err != nil {
		return err
	}
	p.loop(answer, "serve the API", s.Run)
	return nil
}

// dismantled reports whether the host's interfaces end with this daemon.
func (n *node) dismantled() bool { return n.resetting.Load() || n.departing.Load() }

// unlessReset ignores a loop's error during a reset or a departure, which removes the loop's interfaces on purpose.
func (n *node) unlessReset(loop func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		if err := loop(ctx); !n.dismantled() {
			return err
		}
		return nil
	}
}
