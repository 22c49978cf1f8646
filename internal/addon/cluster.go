package addon

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"time"

	"weave.example/weave/runtime/kubernetes"
	"weave.example/weave/runtime/kubernetes/client"
)

// mapName is the ConfigMap with what all nodes agree on.
const mapName = "weave"

// Cluster is what the API server knows.
type Cluster struct {
	Client *client.Client
	Node   string // this one's name
	// Routes finds a route of this node into a range; "" if it has none.
	Routes func(netip.Prefix) string
	NoV6   bool // pods do not get IPv6 addresses of the cluster's: the user chose others, or none
}

// Plan is what a daemon is to be told at its start.
type Plan struct {
	Peers []string
	Range netip.Prefix // of pods
	Part  netip.Prefix // of the range, for this node's pods; invalid: all of it

	Range6 netip.Prefix // of pods' IPv6 addresses; invalid: the cluster has none
	Part6  netip.Prefix // this node's IPv6 podCIDR, if it has one
}

type configMap struct {
	kubernetes.Meta `json:"metadata"`
	Data            map[string]string `json:"data,omitempty"`
}

type list[T any] struct {
	Items []T `json:"items"`
}

// Plan asks the API server. A valid wanted is the range that somebody chose.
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
		if part := podRange(n); n.Name == c.Node && part.IsValid() && p.Range.Contains(part.Addr()) && p.Range.Bits() < part.Bits() {
			p.Part = part
		}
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

// agreed is the range that all nodes have: the first of them chooses it, unless somebody did.
func (c *Cluster) agreed(ctx context.Context, facts Facts) (netip.Prefix, error) {
	path := c.mapPath()
	for {
		var m configMap
		if err := c.Client.Get(ctx, path, &m); err != nil {
			return netip.Prefix{}, err
		}
		if text := m.Data["range"]; text != "" {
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
		choice := configMap{Meta: kubernetes.Meta{Name: mapName, ResourceVersion: m.ResourceVersion}, Data: map[string]string{"range": r.String()}}
		if err = c.Client.Patch(ctx, path, choice, nil); !client.Is(err, http.StatusConflict) { // on which another node was faster
			return r, err
		}
	}
}

// facts collects what there is to know of ranges. Some of it is there in some clusters only.
func (c *Cluster) facts(ctx context.Context, nodes []*kubernetes.Node) (Facts, error) {
	f := Facts{Routes: c.Routes, V6: facts6(nodes, c.Node)}
	var parts []netip.Prefix
	for _, n := range nodes {
		if a, ok := address(n); ok {
			f.Nodes = append(f.Nodes, a)
		}
		if p := podRange(n); p.IsValid() {
			parts = append(parts, p)
		}
	}
	f.Pods = cover(parts)
	var ranges list[struct{ Spec struct{ CIDRs []string } }]
	if err := c.optional(ctx, "/apis/networking.k8s.io/v1/servicecidrs", &ranges); err != nil {
		return f, err
	}
	for _, r := range ranges.Items {
		for _, text := range r.Spec.CIDRs {
			if p, err := netip.ParsePrefix(text); err == nil {
				f.Services = append(f.Services, p)
			}
		}
	}
	var kubeadm configMap
	if err := c.optional(ctx, "/api/v1/namespaces/kube-system/configmaps/kubeadm-config", &kubeadm); err != nil {
		return f, err
	}
	text := kubeadm.Data["ClusterConfiguration"]
	f.Services = append(f.Services, setting(text, "serviceSubnet")...)
	if p := first4(setting(text, "podSubnet")); p.IsValid() {
		f.Pods = p
	}
	f.V6.Pods = first6(setting(text, "podSubnet"))
	if a, err := netip.ParseAddr(os.Getenv("KUBERNETES_SERVICE_HOST")); err == nil && len(f.Services) == 0 {
		f.Services = append(f.Services, netip.PrefixFrom(a, a.BitLen()))
	}
	return f, nil
}

// optional gets what not every cluster has, or lets us see.
func (c *Cluster) optional(ctx context.Context, path string, into any) error {
	err := c.Client.Get(ctx, path, into)
	if client.Is(err, http.StatusNotFound) || client.Is(err, http.StatusForbidden) {
		return nil
	}
	return err
}

// await is Client.Get that goes on until the API server answers.
func (c *Cluster) await(ctx context.Context, path string, into any) error {
	for {
		err := c.Client.Get(ctx, path, into)
		if !Away(err) {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(lookEvery):
		}
	}
}

// Away tells an API server that cannot be asked now from one that refuses, or an answer that is wrong.
func Away(err error) bool {
	if s := (*client.StatusError)(nil); errors.As(err, &s) {
		return s.Code >= http.StatusInternalServerError || s.Code == http.StatusTooManyRequests
	}
	var url *url.Error
	return errors.As(err, &url)
}
