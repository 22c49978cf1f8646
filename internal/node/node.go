package node

import (
	"cmp"
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/node/access"
	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/node/drivers"
	"weave.example/weave/internal/node/drivers/podman"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/join"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/observe"
	"weave.example/weave/internal/node/part"
	"weave.example/weave/internal/node/policies"
	"weave.example/weave/internal/node/wiring"
	"weave.example/weave/internal/node/wiring/keeper"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/resident"
	"weave.example/weave/peer"
)

// node is a running daemon.
type node struct {
	*part.Daemon
	guest Guest // may be nil

	keeper    *keeper.Keeper
	closeTaps func() // closes the inherited TAPs that no port has taken
	memory    cluster.Memory
	invited   *join.Invitation // nil unless this host uses a new one

	plane     *dataplane.Parts
	cluster   *cluster.Parts
	wiring    *wiring.Parts
	inventory *inventory.Parts
	addresses *addresses.Parts
	names     *names.Parts
	policies  *policies.Parts
	attach    *attach.Parts
	access    *access.Parts
	drivers   *drivers.Parts
	observe   *observe.Parts
	join      *join.Parts
}

// openState opens the parts that read what the daemon has stored. They complete the configuration.
func (n *node) openState(ctx context.Context) error {
	err := n.Open(ctx,
		part.Always("create the directories", n.makeDirs),
		// This comes before the state gets a format that other programs cannot read.
		part.If(!n.Cfg.Rootless, "check the host's interfaces", dataplane.RefuseOutdated),
		part.Always("take the TAPs from the keeper", n.inheritTaps),
		part.Always("open the state file", n.openStore), // waits for an earlier daemon to end
	)
	if err != nil {
		return err
	}
	if err := n.Open(ctx, n.probes()...); err != nil {
		return err
	}
	return n.Open(ctx,
		part.Always("load the saved state", n.recall),
		part.If(n.Cfg.Invitation != "", "use the invitation", n.redeem),
		part.If(n.Cfg.AutoMTU, "choose the MTU", n.chooseMTU),
	)
}

// openHost opens the folders that connect this host to the others and to its containers.
func (n *node) openHost(ctx context.Context) (err error) {
	saved := n.memory.Mesh
	past := dataplane.Past{
		Secrets: n.memory.Secrets, Targets: n.memory.Targets(n.Cfg), LastTargets: saved.Targets, Returning: len(saved.Addresses) > 0,
	}
	if n.plane, err = dataplane.Open(ctx, n.Daemon, past); err != nil {
		return err
	}
	later := cluster.Later{
		Newcomer:    n.invited != nil || !n.memory.HadPeer() && n.guest == nil, // the hosts of a migration are in one network already
		Checked:     n.invited.Checked(),
		HasPast:     func() bool { return n.join.HasPast() },
		Entry:       func(ctx context.Context) ([]string, bool) { return n.join.Entry.Await(ctx) },
		RangeOwners: func() map[peer.Name]string { return n.addresses.RangeOwners() },
	}
	if n.cluster, err = cluster.Open(ctx, n.Daemon, n.plane, &n.memory, later); err != nil {
		return err
	}
	n.wiring, err = wiring.Open(ctx, n.Daemon, n.plane, n.cluster, n.keeper, n.closeTaps)
	return err
}

// openContainers opens the folders that give containers addresses, names, a policy and interfaces.
func (n *node) openContainers(ctx context.Context) (err error) {
	d := n.Daemon
	if n.inventory, err = inventory.Open(ctx, d, n.wiring); err != nil {
		return err
	}
	if n.addresses, err = addresses.Open(ctx, d, n.plane, n.cluster, n.wiring, n.inventory, n.invited.ChangesRange()); err != nil {
		return err
	}
	if n.access, err = access.Load(ctx, d, n.plane, n.cluster, n.wiring, n.inventory, n.addresses); err != nil {
		return err
	}
	checks := &podman.Checks{Log: n.Log}
	if n.names, err = names.Open(ctx, d, n.plane, n.cluster, n.wiring, n.inventory, n.addresses, n.access.Clients, checks); err != nil {
		return err
	}
	n.policies, err = policies.Open(ctx, d, n.plane, n.cluster, n.wiring, n.inventory, n.addresses, n.names, n.access.PolicyClients)
	if err != nil {
		return err
	}
	n.attach, err = attach.Open(ctx, d, n.plane, n.cluster, n.wiring, n.inventory, n.addresses, n.names, n.policies, n.access)
	if err != nil {
		return err
	}
	if err := n.access.Open(ctx, n.names, n.policies, n.attach); err != nil {
		return err
	}
	n.drivers, err = drivers.Open(ctx, d, n.plane, n.cluster, n.wiring, n.inventory, n.addresses, n.names, n.policies, n.attach, n.access)
	return err
}

// openRest opens the folders that use all others, the workers, and the API.
func (n *node) openRest(ctx context.Context) (err error) {
	n.observe, err = observe.Open(ctx, n.Daemon, n.plane, n.cluster, n.wiring, n.inventory, n.addresses, n.names, n.policies, n.attach,
		n.access, n.drivers)
	if err != nil {
		return err
	}
	n.join, err = join.Open(ctx, n.Daemon, n.plane, n.cluster, n.wiring, n.inventory, n.addresses, n.names, n.policies, n.attach,
		n.access, n.drivers, n.observe, n.invited)
	if err != nil {
		return err
	}
	return n.Open(ctx,
		part.If(n.guest != nil, "open the guest", n.openGuest),
		part.Always("create the workers", n.plane.OpenWorkers),
		part.Always("release memory", openTidy),
		part.Always("open the API socket", n.openAPI),
	)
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
	n := &node{Daemon: &part.Daemon{}, guest: guest}
	n.Failures, cfg.Log = failure.NewBoard(cfg.Log)
	n.Cfg = cfg
	n.Log = cfg.Log
	n.keeper = keeper.New(cfg.Program, cfg.Paths.Run)
	ctx, n.Stop = join.Lifetime(ctx, n.Daemon)
	defer n.Stop()
	defer func() { n.All.Close() }()
	defer n.Failures.Close()
	for _, open := range []func(context.Context) error{n.openState, n.openHost, n.openContainers, n.openRest} {
		if err := open(ctx); err != nil {
			return err
		}
	}
	n.Found = nil
	cluster.BeginRun(n.Store, n.Cfg)
	if err := n.run(ctx); err != nil {
		return err
	}
	if !n.Dismantled() {
		n.plane.Sessions.Resign()
	}
	cluster.EndRun(n.Store)
	if n.Restarting.Load() {
		return errRestored
	}
	return n.invited.Failure()
}

// run takes the parts through all stages, and waits for their loops.
func (n *node) run(ctx context.Context) error {
	carrying, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	carriers, carrying := errgroup.WithContext(carrying)
	n.All.Run(carrying, carriers, part.Carry, part.Carry)

	wanted := ctx
	ctx, cancel := n.join.Entry.Linger(wanted)
	defer cancel()
	context.AfterFunc(carrying, cancel) // stop the other loops if one of these fails
	cores, deciding := errgroup.WithContext(ctx)
	n.All.Run(deciding, cores, part.Decide, part.Decide)
	g, ctx := errgroup.WithContext(deciding)
	n.All.Run(ctx, g, part.Decide+1, part.Enter)
	if wanted.Err() != nil { // as after a failed join, which must not look ready
		<-ctx.Done()
	}
	resident.GiveBack() // frees the memory used during the start
	if ctx.Err() == nil {
		n.Ready.Store(true)
		n.Log.Info("running", "name", n.Name, "nickname", n.Cfg.Nickname, "port", n.Cfg.Port, "instance", n.Cfg.Instance)
	}
	n.All.Run(ctx, g, part.Answer, part.Answer)

	err := g.Wait()
	n.Failures.Close()
	if errors.Is(err, join.ErrDeparts) {
		err = nil
		n.join.Depart(deciding)
	}
	cancel()
	err = cmp.Or(cores.Wait(), err)
	n.All.Leave()
	stop()
	return errors.Join(carriers.Wait(), err)
}
