package node

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/stack/filter"
)

// cluster implements api.GetCluster.
func (n *node) cluster(ctx context.Context) (c *api.Cluster, err error) {
	if n.pods == nil {
		return nil, nil
	}
	c = new(api.Cluster)
	for _, network := range n.surveyCatalogue().Networks {
		for _, text := range network.Subnets {
			if p, err := netip.ParsePrefix(text); err == nil {
				c.Subnets = append(c.Subnets, p)
			}
		}
	}
	if c.Services, err = n.pods.Services(); err == nil {
		c.Workloads, err = n.pods.Workloads(ctx)
	}
	return c, err
}

// workloadOf returns filter.Endpoint.Workload for the container with these labels.
func (n *node) workloadOf(labels map[string]string) string {
	if n.pods == nil {
		return ""
	}
	return n.pods.WorkloadOf(labels)
}

// ownersWithWorkloads is members.Table.Owners in a cluster.
func (n *node) ownersWithWorkloads(places map[members.Place]bool, since time.Time) map[members.Place]*filter.Endpoint {
	owners := n.known.Owners(places, since)
	for _, e := range owners {
		e.Workload = n.workloadOf(e.Labels)
	}
	return owners
}

// directoryWithWorkloads is members.Table.Directory in a cluster.
func (n *node) directoryWithWorkloads() *directory.Directory {
	d := *n.known.Directory()
	d.Entries = slices.Clone(d.Entries)
	for i, e := range d.Entries {
		if w := n.workloadOf(e.Labels); w != "" {
			d.Entries[i].Service = w
		}
	}
	return &d
}
