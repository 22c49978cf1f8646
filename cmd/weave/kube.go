package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/addon"
	"weave.example/weave/internal/check"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/runtime/kubernetes/client"
)

const (
	// kubeStatus is where metrics are served on a node, to whoever reaches it, as Weave Net did.
	kubeStatus = "0.0.0.0:6782"
	// retryDelay is how long a pod that cannot work says why, to the kubelet, before it tries again.
	retryDelay = 30 * time.Second
	// podsTimeout is for pods that end while the add-on does; they usually get half a minute for that. The manifest gives us more.
	podsTimeout    = 40 * time.Second
	podsSettleTime = 2 * time.Second // after the last one, for the container runtime to finish
)

// kubeVerb runs in the pods of the add-on. It takes the options of launch as well.
func (inv *invocation) kubeVerb() *cli.Command {
	flags := []cli.Flag{
		&cli.StringFlag{Name: "node", Usage: "`name` of this node", DefaultText: "$NODE_NAME"},
		&cli.StringFlag{Name: "pod", Usage: "`name` of this pod", DefaultText: "$POD_NAME"},
		&cli.StringFlag{Name: "kubeconfig", Usage: "`file` that leads to the API server", DefaultText: "the pod's service account"},
		&cli.StringFlag{Name: "secret", Usage: "`file` with the network's passwords, which may change", Value: "/etc/weave/secret/password"},
		&cli.StringFlag{Name: "probe", Usage: "do nothing but say whether the one that runs here is `ready` or alive"},
	}
	return &cli.Command{
		Name: "kube", Usage: "be the network of a Kubernetes node; packaging/kubernetes/weave.yaml runs it", Before: inv.readConfigFile, Action: inv.kube,
		Description: "Takes the options of 'weave launch', too, such as --ipalloc-range and --mtu.",
		Flags:       append(flags, hidden(launchFlags())...),
	}
}

// kubePod is one run of `weave kube`.
type kubePod struct {
	inv     *invocation
	c       *cli.Context
	log     *slog.Logger
	probe   *addon.Probe
	api     client.Config
	cluster *addon.Cluster
	removal *addon.Removal
	memory  addon.Memory
	planner *addon.Planner

	part      netip.Prefix // of the range, which is this node's; invalid: the cluster hands out none
	v6        netip.Prefix // see addon.Plan.V6
	installed bool
	fresh     bool // there was nothing of weave's in the kernel
	peers     int  // other nodes
}

func (inv *invocation) kube(c *cli.Context) error {
	socket := filepath.Join(os.TempDir(), "weave-kube.sock") // the container's own
	if what := c.String("probe"); what != "" {
		return addon.Ask(socket, what)
	}
	log, err := newLogger(inv.stderr, c.String("log-level"))
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(c.Context, os.Interrupt, syscall.SIGTERM)
	defer stop()
	began := time.Now()
	k := &kubePod{inv: inv, c: c, log: log, probe: &addon.Probe{}, memory: addon.Memory{Dir: filepath.Join(inv.dirs.state, "kubernetes")}}
	var beside sync.WaitGroup
	besides, end := context.WithCancel(context.WithoutCancel(ctx))
	beside.Go(func() {
		if err := k.probe.Serve(besides, socket); err != nil {
			log.Warn("the kubelet cannot ask how this pod is", "err", err)
		}
	})
	if err = k.find(); err == nil {
		beside.Go(func() {
			if err := k.removal.Run(besides); err != nil && besides.Err() == nil {
				log.Warn("'kubectl delete' of the DaemonSet will leave weave's interfaces on this node; 'weave reset' there removes them", "err", err)
			}
		})
		err = k.run(ctx)
	}
	if err != nil && ctx.Err() == nil {
		log.Error("this node has no network of weave's", "err", err)
		k.probe.Set("start", err.Error())
		select {
		case <-ctx.Done():
		case <-time.After(time.Until(began.Add(retryDelay))):
		}
	}
	end()
	beside.Wait()
	switch {
	case k.removal != nil && k.removal.Deleted():
		return k.remove()
	case ctx.Err() != nil:
		return nil
	}
	// In place of an end, after which the kubelet waits ever longer, and nobody would be here to clear up once the add-on is deleted.
	return syscall.Exec(executable(), os.Args, os.Environ())
}

// run is the network of the node until ctx ends, or until its plan turns out to be outdated.
func (k *kubePod) run(ctx context.Context) error {
	ctx, restart := context.WithCancel(ctx)
	defer restart()
	if err := addon.WritableSysctls(); err != nil {
		return err
	}
	if err := k.inv.dirs.prepare(); err != nil {
		return err
	}
	if err := k.plan(ctx); err != nil {
		return err
	}
	opts, err := readOptions(k.c, k.inv.dirs)
	if err != nil {
		return k.inv.file.locate(err)
	}
	opts.node.KeepSources = true   // policies are about them
	opts.node.KeepPasswords = true // the Secret changes, and not on all nodes at once
	opts.node.FollowNetworkPolicies(k.api, k.cluster.Node)
	opts.node.Pods.Only = true
	opts.node.Addresses.NodeV6 = k.v6
	beside, end := context.WithCancel(ctx)
	var all sync.WaitGroup
	defer all.Wait()
	defer end()
	if err := k.inv.awaitLocks(ctx); err != nil {
		return err
	}
	if _, err := net.InterfaceByName(config.BridgeName); err != nil {
		// The node is new or has started again. Its pods wait until others can hear of them: who knew their addresses before would look for
		// them in vain for half a minute.
		k.fresh = true
		if err := removeExisting(filepath.Join(cniConfDir, cniFile)); err != nil {
			return err
		}
	}
	all.Go(func() { k.runAlongside(beside) })
	all.Go(func() {
		if k.planner.Outdated(beside) {
			k.log.Info("the cluster has other ranges for this node than at the last start; starting again")
			restart()
		}
	})
	until, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	defer context.AfterFunc(ctx, func() {
		if k.removal.Deleted() {
			k.awaitPods(until)
		}
		stop()
	})()
	err = k.inv.daemonUntil(until, opts, false)
	if err != nil && ctx.Err() == nil {
		err = errors.Join(err, hostProblems(ctx, opts.node))
	}
	return err
}

// lacking finds what a node lacks on which the daemon could not run, such as modules of its kernel.
func hostProblems(ctx context.Context, cfg config.Config) error {
	var errs []error
	check.Run(ctx, check.Asked{Root: true, Port: cfg.Port, Range: cfg.Addresses.Range, Resolv: config.DefaultResolv}, func(f check.Finding) {
		if f.Level == check.Problem {
			errs = append(errs, fmt.Errorf("%s: %s", f.Topic, f.Text))
		}
	})
	return errors.Join(errs...)
}

// awaitPods waits for the end of the pods that are on the network: what is deleted together with it would otherwise end without one, and leave
// something behind.
func (k *kubePod) awaitPods(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, podsTimeout)
	defer cancel()
	last := time.Now()
	gone := pollUntil(ctx, pollInterval, func() bool {
		text, err := k.inv.client().Containers(ctx, nil, false)
		if err != nil || strings.Count(text, "\n") > 1 { // the first line is this host
			last = time.Now()
		}
		return time.Since(last) > podsSettleTime
	})
	if !gone {
		k.log.Warn("some pods are still there, and lose their network")
	}
}

// find finds out who this is, and where the API server is.
func (k *kubePod) find() error {
	where, err := client.ServiceAccount(client.ServiceAccountDir)
	if file := k.c.String("kubeconfig"); file != "" {
		where, err = client.Kubeconfig(file)
	}
	if err != nil {
		return err
	}
	api, err := client.New(where)
	if err != nil {
		return err
	}
	k.api = where
	node := cmp.Or(k.c.String("node"), os.Getenv("NODE_NAME"))
	if node == "" {
		return errors.New("which node is this? Set NODE_NAME to the pod's spec.nodeName, as packaging/kubernetes/weave.yaml does, or use --node")
	}
	k.cluster = &addon.Cluster{Client: api, Node: node, Routes: func(r netip.Prefix) string {
		route, _ := config.OverlappingRoute(r)
		return route
	}}
	k.cluster.NoV6 = k.c.IsSet("ipalloc-range-v6") || !k.c.Bool("ipv6")
	k.removal = &addon.Removal{Cluster: k.cluster, Pod: cmp.Or(k.c.String("pod"), os.Getenv("POD_NAME"))}
	return nil
}

// plan fills in the options that the cluster decides. A node that was there before starts without an API server, too.
func (k *kubePod) plan(ctx context.Context) error {
	k.planner = &addon.Planner{Cluster: k.cluster, Memory: k.memory, Probe: k.probe, Log: k.log}
	if k.c.IsSet("ipalloc-range") {
		var err error
		if k.planner.Wanted, err = netip.ParsePrefix(k.c.String("ipalloc-range")); err != nil {
			return fmt.Errorf("invalid --ipalloc-range %q, should look like %s", k.c.String("ipalloc-range"), config.DefaultRange)
		}
	}
	plan, err := k.planner.First(ctx)
	if err != nil {
		return err
	}
	return k.set(plan)
}

// set writes a plan into the options of launch. What somebody chose stays.
func (k *kubePod) set(plan addon.Plan) error {
	k.part, k.peers = plan.Part, len(plan.Peers)
	if !k.cluster.NoV6 {
		k.v6 = plan.V6()
		if text := plan.Warning(); text != "" {
			k.log.Warn(text)
		}
	}
	given := map[string]string{
		"nickname": k.cluster.Node, "port": strconv.Itoa(config.DefaultPort), "runtime": "none", "plugin": "false", "proxy": "false", "no-dns": "true",
		"status-addr": kubeStatus, "ipalloc-range": plan.Range.String(),
	}
	var errs []error
	for name, value := range given {
		if !k.c.IsSet(name) {
			errs = append(errs, k.c.Set(name, value))
		}
	}
	for _, p := range plan.Peers {
		errs = append(errs, k.c.Set(peerFlag, p))
	}
	words, err := addon.ReadPasswords(k.c.String("secret"))
	errs = append(errs, err)
	for _, p := range words {
		errs = append(errs, k.c.Set("password", p))
	}
	return errors.Join(errs...)
}

// accompany does what the node needs beside the daemon, once that answers.
func (k *kubePod) runAlongside(ctx context.Context) {
	client := k.inv.client()
	alive := func(ctx context.Context) error {
		_, err := client.Instance(ctx)
		return err
	}
	k.probe.Set("start", "the daemon starts")
	if !pollUntil(ctx, pollInterval, func() bool { return alive(ctx) == nil }) {
		return
	}
	k.probe.Watch(alive)
	defer k.probe.Watch(nil)
	k.probe.Set("start", "")
	var all sync.WaitGroup
	defer all.Wait()
	watch := addon.Watch{Cluster: k.cluster, Daemon: client, Probe: k.probe, Passwords: k.c.String("secret"), Memory: k.memory, Log: k.log.With("part", "kubernetes")}
	all.Go(func() { watch.Run(ctx) })
	if k.fresh {
		addon.AwaitPeers(ctx, client, k.peers)
	}
	plumbing := addon.Plumbing{Daemon: client, Cluster: k.cluster, Probe: k.probe, Log: k.log.With("part", "cni"), Install: k.installPlugin}
	plumbing.Run(ctx)
}

// installPlugin installs the CNI plugin and its configuration, unless they are there. It copies the program, as the container runtime does not
// see this container's.
func (k *kubePod) installPlugin() error {
	whole := k.installed
	for _, path := range []string{filepath.Join(cniBinDir, cniNet), filepath.Join(cniBinDir, cniIPAM), filepath.Join(cniConfDir, cniFile)} {
		whole = whole && exists(path)
	}
	if !whole {
		if err := installCNI(cniBinDir, true); err != nil {
			return err
		}
		if err := k.inv.writeCNI(cniBinDir, cniConfDir, k.part); err != nil {
			return err
		}
		k.installed = true
	}
	preceding, err := precedingCNIConfigs(cniConfDir)
	if err == nil && len(preceding) > 0 {
		err = fmt.Errorf("another network's configuration, %s, comes before weave's, so that pods get that network: remove it from the node, "+
			"or the add-on that writes it from the cluster", preceding[0])
	}
	return err
}

// awaitLocks waits for the end of another daemon, as that of the pod before, which goes on until this one is ready.
func (inv *invocation) awaitLocks(ctx context.Context) error {
	var err error
	free := pollUntil(ctx, exitPollInterval, func() bool {
		var lock *locks
		if lock, err = takeLocks(inv.dirs, lockOwner); err == nil {
			lock.release()
		}
		return !errors.Is(err, errLocked)
	})
	if !free {
		return ctx.Err()
	}
	return err
}

// remove takes everything of weave's away from the node, whose add-on was deleted.
func (k *kubePod) remove() error {
	k.log.Info("the DaemonSet was deleted: weave leaves this node")
	ctx, cancel := context.WithTimeout(context.Background(), podsTimeout)
	defer cancel()
	if err := k.inv.awaitLocks(ctx); ctx.Err() != nil {
		return fmt.Errorf("another pod of weave's does not end, and removes what there is: %w", err)
	}
	errs := []error{removeCNI(cniBinDir, cniConfDir), k.memory.Remove(), k.inv.resetNode(ctx, k.inv.dirs.state, k.inv.dirs.run, false), k.inv.removeFiles()}
	for _, dir := range []string{k.inv.dirs.run, k.inv.dirs.state} {
		if err := os.RemoveAll(dir); !errors.Is(err, syscall.EBUSY) { // a mount, which is empty now
			errs = append(errs, err)
		}
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("something of weave's is left on the node: %w", err)
	}
	return nil
}
