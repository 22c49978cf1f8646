package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"weave.example/weave/internal/api"
	apiclient "weave.example/weave/internal/api/client"
	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/tool/check"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime/kubernetes/client"
	"weave.example/weave/runtime/sandbox"
)

const (
	// retryDelay is the least time between two starts after a failure. Meanwhile the probe reports the failure to the kubelet.
	retryDelay = 30 * time.Second
	// podsTimeout limits the wait for pods that are deleted together with the add-on. Their grace period is usually 30 seconds, and the
	// manifest gives the add-on a longer one.
	podsTimeout    = 40 * time.Second
	podsSettleTime = 2 * time.Second // after the last pod is gone, for the container runtime to finish
)

// A Pod is one run of `weave kube`: the daemon of a node, and everything that runs beside it.
type Pod struct {
	Host       *launch.Host
	Node, Name string  // of the node and of this pod
	Kubeconfig string  // the file that leads to the API server; "" selects the pod's service account
	Secret     string  // the file with the passwords of the user's Secret
	Range      *string // the value of --ipalloc-range; nil lets the cluster decide
	NoV6       bool    // the cluster does not decide on the IPv6 range
	Log        *slog.Logger
	// Options returns the daemon's options, with a plan filled in.
	Options     func(Plan) (launch.Options, error)
	Predecessor Predecessor // may be nil

	probe   *Probe
	api     client.Config
	cluster *Cluster
	removal *Removal
	memory  Cache
	planner *Planner
	secrets *Secrets

	part      netip.Prefix // this node's part of the range; invalid if the cluster assigns none
	v6        netip.Prefix // see Plan.V6
	installed bool
	fresh     bool // weave's bridge did not exist at the start
	peers     int  // number of other nodes
}

// ProbeSocket returns the socket on which a Pod answers QueryProbe. It is private to the pod's container.
func ProbeSocket() string { return filepath.Join(os.TempDir(), "weave-kube.sock") }

// Run serves the node until ctx ends or a signal arrives. If the add-on was deleted, it then removes weave from the node. After a failure
// or a change of the plan it executes the program again, and does not return.
func (p *Pod) Run(ctx context.Context) error {
	ctx, stop := wait.Interruptible(ctx)
	defer stop()
	began := time.Now()
	failures, log := failure.NewBoard(p.Log)
	defer failures.Close()
	p.Log = log
	p.Host.Dirs.Own()
	p.probe, p.memory = &Probe{needsDaemon: true}, Cache{Dir: filepath.Join(p.Host.Dirs.State, "kubernetes")}
	var beside sync.WaitGroup
	besides, end := context.WithCancel(context.WithoutCancel(ctx))
	beside.Go(func() {
		serve := func(ctx context.Context) error { return p.probe.Serve(ctx, ProbeSocket()) }
		failure.Supervise(besides, p.Log, serve, "cannot serve the kubelet's probes, so the pod does not become ready")
	})
	err := p.find()
	if err == nil {
		beside.Go(func() { p.watchRemoval(besides) })
		err = p.run(ctx)
	}
	if err != nil && ctx.Err() == nil {
		p.Log.Error("cannot start weave; this node has no pod network", "err", err)
		p.probe.Set("start", err.Error())
		wait.Sleep(ctx, retryDelay-time.Since(began))
	}
	end()
	beside.Wait()
	switch {
	case p.removal != nil && p.removal.Deleted():
		return p.remove()
	case ctx.Err() != nil:
		return nil
	}
	// Restart in place instead of exiting. After an exit the kubelet backs off, and no process would be here to clean up if the add-on is
	// deleted meanwhile.
	return syscall.Exec(sandbox.Executable(), os.Args, os.Environ())
}

// watchRemoval runs p.removal until ctx ends. It is no failure if this process is no pod of a DaemonSet.
func (p *Pod) watchRemoval(ctx context.Context) {
	const text = "cannot watch the DaemonSet; deleting it will leave weave's interfaces on this node; 'weave reset' there removes them"
	p.removal.OnError = func(err error) { noteRefusal(p.Log, err, text) }
	err := p.removal.Run(ctx)
	for client.Is(err, http.StatusForbidden) && wait.Sleep(ctx, pollInterval) {
		p.removal.OnError(err)
		err = p.removal.Run(ctx)
	}
	p.removal.OnError(nil)
	if err != nil && ctx.Err() == nil {
		p.Log.Warn(text, "err", err)
	}
}

// run runs the daemon until ctx ends or the plan becomes outdated.
func (p *Pod) run(ctx context.Context) error {
	ctx, restart := context.WithCancel(ctx)
	defer restart()
	if err := WritableSysctls(); err != nil {
		return err
	}
	if err := p.Host.Dirs.Prepare(); err != nil {
		return explainDenial(err)
	}
	opts, err := p.succeed(ctx)
	if err != nil {
		return err
	}
	runNode := p.Host.RunNode
	p.Host.RunNode = func(ctx context.Context, cfg config.Config) error {
		cfg.Log = p.Log // so that the daemon's status shows the pod's failures
		return runNode(ctx, cfg)
	}
	opts.Node.KeepSources = true   // network policies match on source addresses
	opts.Node.KeepPasswords = true // a changed Secret does not reach all nodes at once
	opts.Node.Pods = config.PodConfig{API: p.api, Node: p.cluster.Node, Only: true}
	opts.Node.Addresses.NodeV6 = p.v6
	if err := p.awaitTurn(ctx); err != nil {
		return err
	}
	if _, err := net.InterfaceByName(config.BridgeName); err != nil {
		// The node is new or has rebooted. Remove the CNI configuration, so that its pods wait until the node is connected. Otherwise pods
		// that still have their old MAC addresses cached could not reach them for half a minute.
		p.fresh = true
		if err := fileutil.Remove(filepath.Join(CNIConfDir, cniFile)); err != nil {
			return explainDenial(err)
		}
	}
	defer wait.Alongside(ctx, p.followCluster)()
	defer wait.Alongside(ctx, func(ctx context.Context) {
		if p.planner.Outdated(ctx) {
			p.Log.Info("this node's ranges have changed since the last start; weave restarts")
			restart()
		}
	})()
	until, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	defer context.AfterFunc(ctx, func() {
		if p.removal.Deleted() {
			p.awaitPods(until)
		}
		stop()
	})()
	err = p.Host.Serve(until, opts)
	if err != nil && ctx.Err() == nil {
		err = errors.Join(err, hostProblems(ctx, opts.Node))
	}
	return err
}

// awaitTurn waits until no other pod's daemon runs on the node. The pod is ready meanwhile, because an update ends the previous pod only
// once its successor is.
func (p *Pod) awaitTurn(ctx context.Context) error {
	defer p.probe.needDaemon(true)
	return p.Host.AwaitLocks(ctx, func() { p.probe.needDaemon(false) })
}

// hostProblems returns the problems that `weave check` finds on a node where the daemon failed, such as missing kernel modules.
func hostProblems(ctx context.Context, cfg config.Config) error {
	var errs []error
	check.Run(ctx, check.Options{Root: true, Port: cfg.Port, Range: cfg.Addresses.Range, Resolv: config.DefaultResolv}, func(f check.Finding) {
		if f.Level == check.Problem {
			errs = append(errs, fmt.Errorf("%s: %s", f.Topic, f.Text))
		}
	})
	return errors.Join(errs...)
}

// awaitPods waits until the attached pods are gone. Pods that are deleted together with the add-on would otherwise shut down without a
// network and leave things behind.
func (p *Pod) awaitPods(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, podsTimeout)
	defer cancel()
	last := time.Now()
	gone := wait.Until(ctx, launch.PollInterval, func() bool {
		list, err := apiclient.Call(ctx, p.Host.Client(), api.ListContainers, api.ContainersRequest{})
		if err != nil || len(list.Containers) > 1 { // the first is this host
			last = time.Now()
		}
		return time.Since(last) > podsSettleTime
	})
	if !gone {
		p.Log.Warn("some pods did not end in time; they lose their network")
	}
}

// find determines the names of the node and the pod, and how to reach the API server.
func (p *Pod) find() error {
	where, err := client.ServiceAccount(client.ServiceAccountDir)
	if p.Kubeconfig != "" {
		where, err = client.Kubeconfig(p.Kubeconfig)
	}
	if err != nil {
		return err
	}
	api, err := client.New(where)
	if err != nil {
		return err
	}
	p.api = where
	if p.Node == "" {
		return errors.New("the node's name is unknown: set NODE_NAME to the pod's spec.nodeName, as packaging/kubernetes/weave.yaml does, or use --node")
	}
	p.cluster = &Cluster{Client: api, Node: p.Node, NoV6: p.NoV6, Routes: func(r netip.Prefix) string {
		route, _ := config.OverlappingRoute(r)
		return route
	}}
	p.removal = &Removal{Cluster: p.cluster, Pod: p.Name}
	return nil
}

// options returns the daemon's options for the plan that the cluster determines. A node that has run before can start without the API server.
func (p *Pod) options(ctx context.Context) (opts launch.Options, err error) {
	p.planner = &Planner{Cluster: p.cluster, Cache: p.memory, Probe: p.probe, Log: p.Log}
	if p.Range != nil {
		if p.planner.Wanted, err = netip.ParsePrefix(*p.Range); err != nil {
			return opts, fmt.Errorf("invalid --ipalloc-range %q, should look like %s", *p.Range, config.DefaultRange)
		}
	}
	plan, err := p.planner.First(ctx)
	if err != nil {
		return opts, err
	}
	p.part, p.peers = plan.Part, len(plan.Peers)
	if !p.cluster.NoV6 {
		p.v6 = plan.V6()
		if text := plan.Warning(); text != "" {
			p.Log.Warn(text)
		}
	}
	if opts, err = p.Options(plan); err != nil {
		return opts, err
	}
	limit := apiTimeout
	if p.planner.saved != nil {
		limit = 0 // the planner has waited for the API server already
	}
	asking, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if err := p.setPasswords(asking, &opts.Node); err != nil {
		return opts, err
	}
	_, err = opts.Node.Secrets() // while the previous pod still carries the traffic
	if opts.Node.MTU == 0 && !opts.Node.AutoMTU {
		opts.Node.MTU = plan.MTU
	}
	return opts, err
}

// followCluster waits until the daemon answers. Then it follows the cluster and sets up CNI until ctx ends.
func (p *Pod) followCluster(ctx context.Context) {
	daemon := p.Host.Client()
	alive := func(ctx context.Context) error {
		_, err := apiclient.Get(ctx, daemon, api.GetInstance)
		return err
	}
	p.probe.Set("start", "the daemon starts")
	if !wait.Until(ctx, launch.PollInterval, func() bool { return alive(ctx) == nil }) {
		return
	}
	p.probe.Watch(alive)
	defer p.probe.Watch(nil)
	p.probe.Set("start", "")
	watch := Watch{Cluster: p.cluster, Daemon: daemon, Secrets: p.secrets, Cache: p.memory, Log: p.Log.With("part", "kubernetes")}
	defer wait.Alongside(ctx, watch.Run)()
	if p.fresh {
		AwaitPeers(ctx, daemon, p.peers)
	}
	install := func() error { return explainDenial(p.installPlugin()) }
	plumbing := CNIInstaller{Daemon: daemon, Cluster: p.cluster, Probe: p.probe, Log: p.Log.With("part", "cni"), Install: install}
	plumbing.Run(ctx)
}

// installPlugin installs the CNI plugins and their configuration if any of them is missing. It copies the program, because the container
// runtime cannot see this container's files.
func (p *Pod) installPlugin() error {
	whole := p.installed
	for _, path := range []string{filepath.Join(CNIBinDir, cniNet), filepath.Join(CNIBinDir, cniIPAM), filepath.Join(CNIConfDir, cniFile)} {
		whole = whole && fileutil.Exists(path)
	}
	if !whole {
		if err := installCNI(CNIBinDir, true); err != nil {
			return err
		}
		if err := writeCNI(p.Host.Streams, p.Host.Dirs, CNIBinDir, CNIConfDir, p.part); err != nil {
			return err
		}
		p.installed = true
	}
	preceding, err := precedingCNIConfigs(CNIConfDir)
	if err == nil && len(preceding) > 0 {
		err = fmt.Errorf("another network's configuration, %s, comes before weave's, so that pods get that network: remove it from the node, "+
			"or the add-on that writes it from the cluster", preceding[0])
	}
	return err
}

// explainDenial adds the remedy to an error about the permissions of a node's directory. It returns other errors unchanged.
func explainDenial(err error) error {
	if !errors.Is(err, syscall.EACCES) {
		return err
	}
	return fmt.Errorf("%w: if the directory does not belong to root, the container needs the capability DAC_OVERRIDE, "+
		"which packaging/kubernetes/weave.yaml grants", err)
}

// remove removes weave from the node after the add-on was deleted.
func (p *Pod) remove() error {
	p.Log.Info("the DaemonSet was deleted: weave leaves this node")
	ctx, cancel := context.WithTimeout(context.Background(), podsTimeout)
	defer cancel()
	if err := p.Host.AwaitLocks(ctx, func() {}); ctx.Err() != nil {
		return fmt.Errorf("cannot remove weave from the node while another weave pod runs; that pod will remove it: %w", err)
	}
	var errs []error
	if p.Predecessor == nil || !p.Predecessor.Present() {
		errs = append(errs, RemoveCNI(CNIBinDir, CNIConfDir), p.Host.ResetNode(ctx, p.Host.Dirs.State, p.Host.Dirs.Run, false))
	}
	errs = append(errs, p.memory.Remove(), p.Host.RemoveFiles())
	for _, dir := range []string{p.Host.Dirs.Run, p.Host.Dirs.State} {
		if err := os.RemoveAll(dir); !errors.Is(err, syscall.EBUSY) { // a mount point stays, but is empty now
			errs = append(errs, err)
		}
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("cannot remove all of weave from the node: %w", err)
	}
	return nil
}
