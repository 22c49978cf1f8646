package kubernetes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime/kubernetes"
	"weave.example/weave/runtime/kubernetes/client"
)

// mapName is the name of the ConfigMap that holds the settings shared by all nodes.
const mapName = "weave"

// Keys of the pods' IPv4 range and their MTU in the ConfigMap.
const keyRange, keyMTU = "range", "mtu"

// Cluster reads the cluster's state from the API server.
type Cluster struct {
	Client *client.Client
	Node   string // name of this node
	// Routes returns a route of this node that overlaps a range, or "".
	Routes func(netip.Prefix) string
	NoV6   bool // pods get no IPv6 addresses from the cluster's range, because the user chose another range or none
}

// Plan holds the settings that the daemon starts with.
type Plan struct {
	Peers []string
	Range netip.Prefix // IPv4 range of all pods
	Part  netip.Prefix // the part of Range for this node's pods; invalid means all of it
	MTU   int          // of pods; 0 leaves it to the options

	Range6 netip.Prefix // IPv6 range of all pods; invalid if the cluster has none
	Part6  netip.Prefix // this node's IPv6 podCIDR, if it has one
}

type configMap struct {
	kubernetes.Meta `json:"metadata"`
	Data            map[string]string `json:"data,omitempty"`
}

type list[T any] struct {
	Items []T `json:"items"`
}

// Plan derives a plan from the API server's objects. wanted, if valid, is the range that the user chose.
func (c *Cluster) Plan(ctx context.Context, wanted netip.Prefix) (Plan, error) {
	var nodes list[*kubernetes.Node]
	if err := c.Client.Get(ctx, "/api/v1/nodes", &nodes); err != nil {
		return Plan{}, err
	}
	p := Plan{Peers: targets(nodes.Items, c.Node), Range: wanted}
	facts, err := c.facts(ctx, nodes.Items)
	if err != nil {
		return Plan{}, err
	}
	if wanted.IsValid() {
		err = facts.Check(wanted)
	} else {
		p.Range, err = c.agreed(ctx, facts)
	}
	for _, n := range nodes.Items {
		if part := first4(podRanges(n)); n.Name == c.Node && part.IsValid() && p.Range.Contains(part.Addr()) && p.Range.Bits() < part.Bits() {
			p.Part = part
		}
	}
	if err == nil {
		p.MTU, err = c.mtu(ctx)
	}
	if err != nil || c.NoV6 {
		return p, err
	}
	p.Part6 = facts.V6.Own
	p.Range6, err = c.agreed6(ctx, facts, p.Range)
	return p, err
}

func (c *Cluster) mapPath() string {
	return "/api/v1/namespaces/" + c.Client.Namespace() + "/configmaps/" + mapName
}

// Ignored explains the settings in the ConfigMap that have no effect. wanted is as for Plan.
func (c *Cluster) Ignored(ctx context.Context, wanted netip.Prefix) (why []string, err error) {
	var m configMap
	if err := c.Client.Get(ctx, c.mapPath(), &m); unavailable(err) { // Plan reports other errors, if they matter
		return nil, err
	}
	known := []string{keyRange, keyRange6, keyMTU}
	for _, key := range slices.Sorted(maps.Keys(m.Data)) {
		switch text := strings.TrimSpace(m.Data[key]); {
		case !slices.Contains(known, key):
			why = append(why, fmt.Sprintf("unknown key %q: %s", key, spelling.Advice(key, known)))
		case key == keyRange && text != "" && wanted.IsValid() && text != wanted.String():
			why = append(why, fmt.Sprintf("--ipalloc-range %s takes precedence over the %s %s", wanted, key, text))
		}
	}
	return why, nil
}

// agreed returns the IPv4 range that all nodes share. The first node chooses it, unless the user did.
func (c *Cluster) agreed(ctx context.Context, facts Facts) (netip.Prefix, error) {
	for {
		var m configMap
		if err := c.Client.Get(ctx, c.mapPath(), &m); err != nil {
			return netip.Prefix{}, err
		}
		if text := strings.TrimSpace(m.Data[keyRange]); text != "" {
			r, err := netip.ParsePrefix(text)
			if err != nil {
				return r, fmt.Errorf("the ConfigMap %s in %s has the range %q, should look like 10.32.0.0/12", mapName, c.Client.Namespace(), text)
			}
			return r, facts.Check(r)
		}
		r, err := facts.Choose()
		if err != nil {
			return r, err
		}
		if lost, err := c.propose(ctx, m, keyRange, r); !lost {
			return r, err
		}
	}
}

// mtu returns the MTU in the ConfigMap, or 0.
func (c *Cluster) mtu(ctx context.Context) (int, error) {
	var m configMap
	err := c.optional(ctx, c.mapPath(), &m)
	text := strings.TrimSpace(m.Data[keyMTU])
	mtu, _ := strconv.Atoi(text)
	if text != "" && (mtu < config.MinMTU || mtu > config.MaxMTU) {
		return 0, fmt.Errorf("the ConfigMap %s has the mtu %q, should be a number from %d to %d", mapName, text, config.MinMTU, config.MaxMTU)
	}
	return mtu, err
}

// propose writes a range to the ConfigMap m. It reports lost if another node has changed m since it was read.
func (c *Cluster) propose(ctx context.Context, m configMap, key string, r netip.Prefix) (lost bool, err error) {
	patch := configMap{Name: mapName, ResourceVersion: m.ResourceVersion, Data: map[string]string{key: r.String()}}
	err = c.Client.Patch(ctx, c.mapPath(), patch, nil)
	return client.Is(err, http.StatusConflict), err
}

// facts collects the cluster's ranges. Some of its sources exist only in some clusters.
func (c *Cluster) facts(ctx context.Context, nodes []*kubernetes.Node) (Facts, error) {
	f := Facts{Routes: c.Routes, V6: facts6(nodes, c.Node)}
	var parts []netip.Prefix
	for _, n := range nodes {
		if a, ok := address(n); ok {
			f.Nodes = append(f.Nodes, a)
		}
		if p := first4(podRanges(n)); p.IsValid() {
			parts = append(parts, p)
		}
	}
	var ranges list[struct{ Spec struct{ CIDRs []string } }]
	if err := c.optional(ctx, "/apis/networking.k8s.io/v1/servicecidrs", &ranges); err != nil {
		return f, err
	}
	for _, r := range ranges.Items {
		f.Services = append(f.Services, parsePrefixes(r.Spec.CIDRs)...)
	}
	var kubeadm configMap
	if err := c.optional(ctx, "/api/v1/namespaces/kube-system/configmaps/kubeadm-config", &kubeadm); err != nil {
		return f, err
	}
	pods, services := kubeadmSubnets(kubeadm.Data["ClusterConfiguration"])
	f.Services = append(f.Services, services...)
	f.Pods, f.V6.Pods = cmp.Or(first4(pods), cover(parts)), first6(pods)
	if a, err := netip.ParseAddr(os.Getenv("KUBERNETES_SERVICE_HOST")); err == nil && len(f.Services) == 0 {
		f.Services = append(f.Services, netip.PrefixFrom(a, a.BitLen()))
	}
	return f, nil
}

// optional gets an object. It is no error if the object is missing or access is forbidden.
func (c *Cluster) optional(ctx context.Context, path string, into any) error {
	err := c.Client.Get(ctx, path, into)
	if client.Is(err, http.StatusNotFound) || client.Is(err, http.StatusForbidden) {
		return nil
	}
	return err
}

// await is like Client.Get but retries until the API server is available.
func (c *Cluster) await(ctx context.Context, path string, into any) error {
	for {
		if err := c.Client.Get(ctx, path, into); !unavailable(err) {
			return err
		}
		if !wait.Sleep(ctx, pollInterval) {
			return ctx.Err()
		}
	}
}

// noteRefusal is like failure.Note for a request to the API server. It leaves out a server that is unavailable, which the daemon reports.
func noteRefusal(log *slog.Logger, err error, text string) {
	if !unavailable(err) {
		failure.Note(log, err, text)
	}
}

// unavailable reports whether err means that the API server cannot answer now, as opposed to a refusal or a malformed response.
func unavailable(err error) bool {
	if s, ok := errors.AsType[*client.StatusError](err); ok {
		return s.Code >= http.StatusInternalServerError || s.Code == http.StatusTooManyRequests
	}
	_, ok := errors.AsType[*url.Error](err)
	return ok
}

// address returns the address at which other nodes reach n: its first internal address, or else an external one.
func address(n *kubernetes.Node) (netip.Addr, bool) {
	for _, kind := range []string{"InternalIP", "ExternalIP"} {
		for _, a := range n.Status.Addresses {
			if ip, err := netip.ParseAddr(a.Address); err == nil && a.Type == kind {
				return ip.Unmap(), true
			}
		}
	}
	return netip.Addr{}, false
}

// canRunWeave reports whether weave can run on a node.
func canRunWeave(n *kubernetes.Node) bool {
	return cmp.Or(n.Labels["kubernetes.io/os"], "linux") == "linux" && n.Labels["type"] != "virtual-kubelet"
}

// targets returns the sorted addresses of all nodes except self. The result is never nil.
func targets(nodes []*kubernetes.Node, self string) []string {
	out := []string{}
	for _, n := range nodes {
		if a, ok := address(n); ok && n.Name != self && canRunWeave(n) {
			out = append(out, a.String())
		}
	}
	slices.Sort(out)
	return out
}

// Removal detects whether this pod's DaemonSet has been deleted. That distinguishes the removal of the add-on from the end of one pod.
//
// It watches in advance, because the same command often deletes the service account. The API server could not be asked when the pod stops.
type Removal struct {
	Cluster *Cluster
	Pod     string // name of this pod
	// OnError, if set, is called after each failed attempt to watch, and with nil once this pod is known and after recovery.
	OnError func(error)

	deleted atomic.Bool
}

// Deleted reports whether the DaemonSet is gone and has not been replaced by one of the same name.
func (r *Removal) Deleted() bool { return r.deleted.Load() }

// controlled is an object with its owners and deletion time.
type controlled struct {
	Meta struct {
		kubernetes.Meta
		DeletionTimestamp string
	} `json:"metadata"`
}

func (c *controlled) Metadata() *kubernetes.Meta { return &c.Meta.Meta }

// Run watches the DaemonSet until ctx ends. After an error, weave's interfaces and files stay on the node when the pod ends.
func (r *Removal) Run(ctx context.Context) error {
	namespace := r.Cluster.Client.Namespace()
	var pod controlled
	if err := r.Cluster.await(ctx, "/api/v1/namespaces/"+namespace+"/pods/"+r.Pod, &pod); err != nil {
		return err
	}
	if r.OnError != nil {
		r.OnError(nil)
	}
	for _, o := range pod.Meta.OwnerReferences {
		if o.Kind != "DaemonSet" {
			continue
		}
		feed := client.Feed[*controlled]{
			Client: r.Cluster.Client, Path: "/apis/apps/v1/namespaces/" + namespace + "/daemonsets", Fields: "metadata.name=" + o.Name,
			OnError: r.OnError,
			OnUpdate: func(u client.Update[*controlled]) {
				r.deleted.Store(!slices.ContainsFunc(u.Put, func(d *controlled) bool { return d.Meta.DeletionTimestamp == "" }))
			},
		}
		feed.Run(ctx)
		return nil
	}
	return fmt.Errorf("pod %s belongs to no DaemonSet", r.Pod)
}
