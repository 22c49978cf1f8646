package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/dataplane"
	addon "weave.example/weave/internal/platform/kubernetes"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/cni"
	"weave.example/weave/runtime/kubernetes/client"
	"weave.example/weave/runtime/netlink"
)

const (
	clusterInterval = 500 * time.Millisecond // between steps of the agreement, and between snapshots
	pauseInterval   = 10 * time.Millisecond  // of polling while traffic waits
)

// Addon is Weave Net on a node of a cluster. It implements addon.Predecessor. The journal has the latest snapshot, and stays untouched
// until the router has ended.
type Addon struct {
	agreement
	j    *journal
	self member
}

// Present implements addon.Predecessor.
func (*Addon) Present() bool {
	plugin, _ := os.Readlink(filepath.Join(addon.CNIBinDir, cni.OurNet))
	return strings.Contains(plugin, "weave-plugin-") || uplinked() && !netlink.HasLink(dataplane.TapName)
}

// Dismiss implements addon.Predecessor.
func (a *Addon) Dismiss(ctx context.Context, s addon.Successor) (err error) {
	a.Successor, a.deadline = s, time.Now().Add(patience)
	if a.j, err = readJournal(s.Host.Dirs.State); err != nil || a.j.Phase != untouched || s.Planned && !a.Present() {
		return err
	}
	return a.until(ctx, clusterInterval, func() error {
		if err := a.inspect(ctx); err != nil {
			return err
		}
		var own *estate
		if s := a.j.Snapshot; s.IPAM != nil {
			own = &estate{Range: s.IPAM.Range, MTU: a.self.MTU, Ring: s.IPAM.Entries}
		}
		return a.step(ctx, time.Now(), a.self, own)
	})
}

// until repeats try until it succeeds, and gives its errors to the probe and the log.
func (a *Addon) until(ctx context.Context, interval time.Duration, try func() error) error {
	defer a.Probe.Set(oldAddon, "")
	wait.Until(ctx, interval, func() bool {
		err := try()
		if err != nil && ctx.Err() == nil && !client.Is(err, http.StatusConflict) && a.Probe.Set(oldAddon, err.Error()) {
			a.Log.Warn("weave waits", "why", err)
		}
		return err == nil
	})
	return ctx.Err()
}

// inspect updates a.self, and the journal's snapshot if the router answers.
func (a *Addon) inspect(ctx context.Context) error {
	if a.self = (member{Node: a.Node, Traces: a.Present()}); !a.self.Traces || !uplinked() {
		return nil
	}
	all, err := findStations()
	if len(all) == 0 {
		return err
	}
	all.close()
	a.self.Peer, a.self.MTU = all[0].mac().String(), all[0].link.Attrs().MTU
	if list := all.exposed(); len(list) > 0 {
		a.self.Gateway = list[0]
	}
	if _, err := defaultRouter.report(ctx); err != nil {
		return nil
	}
	if ports, _ := filepath.Glob("/sys/class/net/vethwepl*"); len(ports) > 0 && len(all) == 1 {
		return errors.New("the namespaces of this node's pods are not in /run/netns: weave needs a runtime that keeps them there, such as containerd or CRI-O")
	}
	s, err := takeSnapshot(ctx, defaultRouter)
	slices.SortStableFunc(s.Allocations, func(a, b allocation) int { return cmp.Compare(a.Owner, b.Owner) })
	if slices.Sort(s.Router.Targets); err != nil || reflect.DeepEqual(s, a.j.Snapshot) {
		return err
	}
	j := *a.j
	j.Snapshot = s
	if err = j.enter(untouched); err == nil {
		a.j = &j
	}
	return err
}

// Await implements addon.Predecessor.
func (a *Addon) Await(ctx context.Context) (err error) {
	switch {
	case a.j.Phase != untouched:
	case a.self.Peer != "" || a.j.Snapshot.IPAM != nil:
		err = a.awaitRouter(ctx)
	case a.self.Traces: // the node has rebooted. It becomes a new peer, and addon.Watch reclaims the addresses of the old one
		return removePlugin(addon.CNIBinDir, addon.CNIConfDir)
	default:
		return nil
	}
	a.Host.RunNode = a.runNode
	return err
}

// awaitRouter waits for the end of the router, and begins the move.
func (a *Addon) awaitRouter(ctx context.Context) error {
	// The router outlives its policy controller by the pod's grace period. A pod that started meanwhile would be judged as the previous
	// holder of its address.
	if a.sawOld {
		_ = os.Remove(filepath.Join(addon.CNIBinDir, cni.OurNet)) // at once; Install takes a while to replace it
		if err := a.Install(); err != nil {
			a.Log.Warn("cannot install the CNI plugin yet; new pods may have no network until Weave Net has ended", "err", err)
		}
	}
	var inspected time.Time
	if err := a.until(ctx, pauseInterval, func() error {
		if l, err := net.Listen("tcp", fmt.Sprint(":", config.DefaultPort)); err == nil {
			return l.Close()
		}
		if time.Since(inspected) > clusterInterval {
			_ = a.inspect(ctx) // the previous snapshot stays
			inspected = time.Now()
		}
		return errors.New("the router of Weave Net still runs: it ends half a minute after its DaemonSet is deleted")
	}); err != nil {
		return err
	}
	s := &a.j.Snapshot
	if s.IPAM == nil {
		s.Router.Name = a.self.Peer
		s.IPAM = &ringReport{Range: a.estate.Range, Entries: a.estate.Ring}
	}
	s.Masqueraded = []netip.Prefix{s.IPAM.Range}
	return a.j.enter(moving)
}

// runNode is RunNode for a node of a cluster.
func (a *Addon) runNode(ctx context.Context, cfg config.Config) error {
	j, err := readJournal(cfg.Paths.State) // the previous pod may have gone on meanwhile
	if err != nil {
		return err
	}
	if cfg.Name = j.Snapshot.Router.Name; j.Phase == moved {
		return node.Run(ctx, cfg)
	}
	if err := unplug(); err != nil {
		return err
	}
	defer wait.Alongside(ctx, a.finish)()
	return runHeir(ctx, cfg, j, a.importPods)
}

// finish removes the rest of Weave Net once the daemon has imported the snapshot.
func (a *Addon) finish(ctx context.Context) {
	var j *journal
	if !wait.Until(ctx, clusterInterval, func() bool {
		j, _ = readJournal(a.Host.Dirs.State)
		return j != nil && j.Imported && !a.Present() // weave's plugin replaces the old one first: a node without any is not ready
	}) {
		return
	}
	for _, text := range j.Failures {
		a.Log.Warn(text)
	}
	for ; ctx.Err() == nil; wait.Sleep(ctx, clusterInterval) {
		err := errors.Join(removeDevices(), removePlugin(addon.CNIBinDir, addon.CNIConfDir))
		if err == nil {
			err = j.enter(moved)
		}
		failure.Note(a.Log, err, "cannot remove all of Weave Net")
		if err == nil {
			a.Log.Info("this node has moved from Weave Net")
			return
		}
	}
}

// importPods is the importer for a node. Weave Net's rules hold until weave's do. They drop new connections to other nodes, so it then
// removes them at once.
func (a *Addon) importPods(ctx context.Context, h *heir, p node.Parts, all stations) error {
	defer a.Probe.Set(oldAddon, "")
	a.Probe.Set(oldAddon, "the rules of Weave Net stay until weave enforces the network policies: see the log")
	if !wait.Until(ctx, pauseInterval, p.PodPolicies.InForce) { // first, because frames of imported ports can bypass iptables
		return ctx.Err()
	}
	known := sandboxes("/var/lib/cni/results", h.Snapshot)
	for _, s := range all {
		if s.port != nil && len(s.addresses) > 0 {
			h.failed(fmt.Sprint("the pod at ", s.addresses[0].Addr()), importPod(ctx, p, s, known[s.addresses[0]]))
		}
	}
	return a.until(ctx, time.Second, func() error {
		if err := removeRules(config.DefaultPort); err != nil {
			return fmt.Errorf("cannot remove Weave Net's firewall rules (%w): reboot the node", err)
		}
		return nil
	})
}

// importPod records a station as the endpoint that weave's CNI plugin would have requested. That of an unknown sandbox ends with its
// namespace.
func importPod(ctx context.Context, p node.Parts, s station, box podSandbox) error {
	link, port := s.link.Attrs(), runtime.HostVeth(s.ns.ID)
	req := api.EndpointRequest{
		Container: cmp.Or(box.ContainerID, port), Interface: link.Name, Owner: "cni/" + box.NetworkName,
		Namespace: s.path, Assigned: s.addresses[:1], MAC: s.mac().String(), MTU: min(link.MTU, p.Cfg.MTU), Labels: box.labels(), NoNames: true,
	}
	if pod, is := api.PodOf(req.Labels, req.Assigned); is {
		req.Name = pod.Name + "." + pod.Namespace
		brief, cancel := context.WithTimeout(ctx, pauseInterval)
		defer cancel()
		_ = p.PodPolicies.AwaitPod(brief, pod) // the cluster may not list its address yet; it fails for a pod that has been deleted
	}
	if err := s.rename(port); err != nil {
		return err
	}
	return errors.Join(p.Subnets.Import(ctx, req.Assigned), p.Endpoints.Import(ctx, req))
}

// A podSandbox is a pod's network namespace, as libcni saves it.
type podSandbox struct {
	ContainerID, NetworkName string
	CNIArgs                  [][2]string
	Result                   struct {
		IPs []struct{ Address netip.Prefix }
	}

	saved time.Time
}

func (b podSandbox) labels() map[string]string {
	names := map[string]string{"K8S_POD_NAMESPACE": api.LabelPodNamespace, "K8S_POD_NAME": api.LabelPodName, "K8S_POD_UID": api.LabelPodUID}
	labels := map[string]string{}
	for _, arg := range b.CNIArgs {
		if name := names[arg[0]]; name != "" {
			labels[name] = arg[1]
		}
	}
	return labels
}

// sandboxes returns the latest holder of each address. The runtime's results in dir also know those that are newer than the snapshot.
func sandboxes(dir string, s snapshot) map[netip.Prefix]podSandbox {
	all := map[netip.Prefix]podSandbox{}
	for _, a := range s.Allocations {
		all[a.Address] = podSandbox{ContainerID: a.Owner, NetworkName: "weave"}
	}
	files, _ := os.ReadDir(dir) // not every runtime saves results
	for _, f := range files {
		var box podSandbox
		text, _ := os.ReadFile(filepath.Join(dir, f.Name()))
		info, err := f.Info()
		if err != nil || json.Unmarshal(text, &box) != nil {
			continue
		}
		box.saved = info.ModTime()
		for _, ip := range box.Result.IPs {
			if box.saved.After(all[ip.Address].saved) {
				all[ip.Address] = box
			}
		}
	}
	return all
}
