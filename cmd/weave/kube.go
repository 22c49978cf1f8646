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
	"path/filepath"
	"slices"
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
	"weave.example/weave/runtime/sandbox"
)

const (
	// kubeStatus is where a node serves metrics. As in Weave Net, it listens on all addresses.
	kubeStatus = "0.0.0.0:6782"
	// retryDelay is the least time between two starts after a failure. Meanwhile the probe reports the failure to the kubelet.
	retryDelay = 30 * time.Second
	// podsTimeout limits the wait for pods that are deleted together with the add-on. Their grace period is usually 30 seconds, and the
	// manifest gives the add-on a longer one.
	podsTimeout    = 40 * time.Second
	podsSettleTime = 2 * time.Second // after the last pod is gone, for the container runtime to finish
)

// kubeVerb returns the command that the add-on's pods run. It also takes the options of launch.
func (inv *invocation) kubeVerb() *cli.Command {
	flags := []cli.Flag{
		&cli.StringFlag{Name: "node", Usage: "`name` of this node", DefaultText: "$NODE_NAME"},
		&cli.StringFlag{Name: "pod", Usage: "`name` of this pod", DefaultText: "$POD_NAME"},
		&cli.StringFlag{Name: "kubeconfig", Usage: "`file` that leads to the API server", DefaultText: "the pod's service account"},
		&cli.StringFlag{Name: "secret", Usage: "`file` with the network's passwords, which may change", Value: "/etc/weave/secret/password"},
		&cli.StringFlag{Name: "probe", Usage: "do nothing but say whether the one that runs here is `ready` or alive"},
	}
	return &cli.Command{
		Name: "kube", Usage: "be the network of a Kubernetes node; packaging/kubernetes/weave.yaml runs it", Before: inv.prepareLaunch, Action: inv.kube,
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
	memory  addon.Cache
	planner *addon.Planner

	part      netip.Prefix   // this node's part of the range; invalid if the cluster assigns none
	v6        netip.Prefix   // see addon.Plan.V6
	doubts    []config.Doubt // about the Secret
	installed bool
	fresh     bool // weave's bridge did not exist at the start
	peers     int  // number of other nodes
}

func (inv *invocation) kube(c *cli.Context) error {
	socket := filepath.Join(os.TempDir(), "weave-kube.sock") // private to this container
	if what := c.String("probe"); what != "" {
		return addon.QueryProbe(socket, what)
	}
	if err := checkLevel(c.String("log-level")); err != nil {
		return err
	}
	log := newLogger(inv.stderr, c.String("log-level"))
	ctx, stop := untilSignal(c.Context)
	defer stop()
	began := time.Now()
	inv.dirs.own = true
	k := &kubePod{inv: inv, c: c, log: log, probe: &addon.Probe{}, memory: addon.Cache{Dir: filepath.Join(inv.dirs.state, "kubernetes")}}
	var beside sync.WaitGroup
	besides, end := context.WithCancel(context.WithoutCancel(ctx))
	beside.Go(func() {
		if err := k.probe.Serve(besides, socket); err != nil {
			log.Warn("the kubelet cannot ask how this pod is", "err", err)
		}
	})
	err := k.find()
	if err == nil {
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
		sleep(ctx, retryDelay-time.Since(began))
	}
	end()
	beside.Wait()
	switch {
	case k.removal != nil && k.removal.Deleted():
		return k.remove()
	case ctx.Err() != nil:
		return nil
	}
	// Restart in place instead of exiting. After an exit the kubelet backs off, and no process would be here to clean up if the add-on is
	// deleted meanwhile.
	return syscall.Exec(sandbox.Executable(), os.Args, os.Environ())
}

// run runs the daemon until ctx ends or the plan becomes outdated.
func (k *kubePod) run(ctx context.Context) error {
	ctx, restart := context.WithCancel(ctx)
	defer restart()
	if err := addon.WritableSysctls(); err != nil {
		return err
	}
	if err := k.inv.dirs.prepare(); err != nil {
		return explainDenial(err)
	}
	if err := k.plan(ctx); err != nil {
		return err
	}
	opts, err := readOptions(k.c, k.inv.dirs)
	if err != nil {
		return k.inv.file.locate(err)
	}
	opts.Node.Doubts = slices.Concat(opts.Node.Doubts, k.inv.file.doubts(), k.doubts)
	opts.Node.KeepSources = true   // network policies match on source addresses
	opts.Node.KeepPasswords = true // a changed Secret does not reach all nodes at once
	opts.Node.Pods = config.PodConfig{API: k.api, Node: k.cluster.Node, Only: true}
	opts.Node.Addresses.NodeV6 = k.v6
	if err := k.inv.awaitLocks(ctx); err != nil {
		return err
	}
	if _, err := net.InterfaceByName(config.BridgeName); err != nil {
		// The node is new or has rebooted. Remove the CNI configuration, so that its pods wait until the node is connected. Otherwise pods
		// that still have their old MAC addresses cached could not reach them for half a minute.
		k.fresh = true
		if err := removeExisting(filepath.Join(cniConfDir, cniFile)); err != nil {
			return explainDenial(err)
		}
	}
	defer alongside(ctx, k.followCluster)()
	defer alongside(ctx, func(ctx context.Context) {
		if k.planner.Outdated(ctx) {
			k.log.Info("the cluster has other ranges for this node than at the last start; starting again")
			restart()
		}
	})()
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
		err = errors.Join(err, hostProblems(ctx, opts.Node))
	}
	return err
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

// find determines the names of the node and the pod, and how to reach the API server.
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

// plan fills in the options that the cluster determines. A node that has run before can start without the API server.
func (k *kubePod) plan(ctx context.Context) error {
	k.planner = &addon.Planner{Cluster: k.cluster, Cache: k.memory, Probe: k.probe, Log: k.log}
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

// set writes a plan into the options of launch. It keeps the values that the user gave.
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
	words, k.doubts = config.SiftPasswords(config.SecretSource, words)
	for _, p := range words {
		errs = append(errs, k.c.Set("password", p))
	}
	return errors.Join(errs...)
}

// followCluster waits until the daemon answers. Then it follows the cluster and sets up CNI until ctx ends.
func (k *kubePod) followCluster(ctx context.Context) {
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
	watch := addon.Watch{Cluster: k.cluster, Daemon: client, Passwords: k.c.String("secret"), Cache: k.memory, Log: k.log.With("part", "kubernetes")}
	defer alongside(ctx, watch.Run)()
	if k.fresh {
		addon.AwaitPeers(ctx, client, k.peers)
	}
	install := func() error { return explainDenial(k.installPlugin()) }
	plumbing := addon.CNIInstaller{Daemon: client, Cluster: k.cluster, Probe: k.probe, Log: k.log.With("part", "cni"), Install: install}
	plumbing.Run(ctx)
}

// installPlugin installs the CNI plugins and their configuration if any of them is missing. It copies the program, because the container
// runtime cannot see this container's files.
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

// explainDenial adds the remedy to an error about the permissions of a node's directory. It returns other errors unchanged.
func explainDenial(err error) error {
	if !errors.Is(err, syscall.EACCES) {
		return err
	}
	return fmt.Errorf("%w: if the directory does not belong to root, the container needs the capability DAC_OVERRIDE, "+
		"which packaging/kubernetes/weave.yaml grants", err)
}

// awaitLocks waits until no other daemon holds the locks. During an update the previous pod runs until this one is ready.
func (inv *invocation) awaitLocks(ctx context.Context) error {
	var err error
	free := pollUntil(ctx, exitPollInterval, func() bool {
		var release func()
		if release, err = takeLocks(inv.dirs, lockOwner); err == nil {
			release()
		}
		return !errors.Is(err, errLocked)
	})
	if !free {
		return ctx.Err()
	}
	return err
}

// remove removes weave from the node after the add-on was deleted.
func (k *kubePod) remove() error {
	k.log.Info("the DaemonSet was deleted: weave leaves this node")
	ctx, cancel := context.WithTimeout(context.Background(), podsTimeout)
	defer cancel()
	if err := k.inv.awaitLocks(ctx); ctx.Err() != nil {
		return fmt.Errorf("another pod of weave's does not end, and removes what there is: %w", err)
	}
	errs := []error{removeCNI(cniBinDir, cniConfDir), k.memory.Remove(), k.inv.resetNode(ctx, k.inv.dirs.state, k.inv.dirs.run, false), k.inv.removeFiles()}
	for _, dir := range []string{k.inv.dirs.run, k.inv.dirs.state} {
		if err := os.RemoveAll(dir); !errors.Is(err, syscall.EBUSY) { // a mount point stays, but is empty now
			errs = append(errs, err)
		}
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("something of weave's is left on the node: %w", err)
	}
	return nil
}
