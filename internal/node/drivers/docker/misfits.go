package docker

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

// A misfit is one of Docker's networks that no longer matches the other hosts'. Docker cannot change a network, and even stopped
// containers refer to its ID. So it is a problem until they are gone, and Sync replaces it then.

// misfits describes each misfit and its remedy.
func (n *Nets) misfits() (texts []string) {
	n.mu.Lock()
	all := maps.Clone(n.known)
	if n.gatewayMisfit != "" {
		texts = append(texts, n.gatewayMisfit)
	}
	n.mu.Unlock()
	for _, k := range all {
		if text := n.misfit(k); text != "" {
			texts = append(texts, text)
		}
	}
	slices.Sort(texts)
	return texts
}

// misfit describes a network that is a misfit, and otherwise returns "".
func (n *Nets) misfit(k known) string {
	if k.Listed == "" {
		return cmp.Or(k.outOfRange, k.Fault)
	}
	if fault := n.abandonment(k); fault != "" {
		return fault
	}
	c := n.cfg.Catalogue.List().Get(k.Listed)
	if c == nil || k.Ours || !n.createdElsewhere(*c) {
		return ""
	}
	for host := range c.Use {
		if host != n.cfg.Self {
			return fmt.Sprintf("Docker's network %s has merged with that of %s, but Docker still chooses its addresses as if this host were alone, "+
				"so containers may fail to start here. Run 'docker compose down' in its project, or %s, and create those again that should run here",
				k.Name, c.Host, removeContainers(k.Name))
		}
	}
	return ""
}

// abandonment returns the fault of a network that this host has given up, or "". It needs no Sync, which fails while dockerd restarts its
// containers.
func (n *Nets) abandonment(k known) string {
	if n.cfg.Catalogue.List().Get(k.Listed) != nil || !addresses.Abandoned(n.cfg.Store, k.Listed) {
		return ""
	}
	return addresses.AbandonedFault("docker", k.Name)
}

// createdElsewhere reports whether another host has created a network. Only that host may leave its addresses to Docker's allocator.
func (n *Nets) createdElsewhere(c networks.Network) bool { return c.Creator != n.cfg.Self }

func removeContainers(network string) string {
	return "remove its containers with 'docker rm -f $(docker ps -aq --filter network=" + network + ")'"
}

// outOfRange describes a default network that stems from an earlier range, and otherwise returns "". A network without
// runtime.OptionShared is the user's own, and may have any subnet.
func (n *Nets) outOfRange(net runtime.EngineNetwork) string {
	if net.Name != networks.Default || !runtime.IsShared(net.Options) || len(net.Subnets) == 0 {
		return ""
	}
	subnet := net.Subnets[0].Prefix
	if subnet.Addr().Is6() || n.cfg.Range.Overlaps(subnet) && subnet.Bits() >= n.cfg.Range.Bits() || n.isImported(subnet) {
		return ""
	}
	text := fmt.Sprintf("Docker's network %s still has the subnet %s, but the range is now %s", net.Name, subnet, n.cfg.Range)
	if n.cfg.RangeTaken {
		return text + ", so no container can start in it; " + removeContainers(net.Name) + ", and create them again"
	}
	return text + "; to reach that range, " + removeContainers(net.Name) + ", run 'docker network rm " + net.Name + "', and create them again"
}

// reconcileDefault records a network that has no counterpart in the catalogue. If a join has replaced its range, it refuses containers,
// and is removed once it has none. It stays usable if the user has changed the range, because other hosts may have the same subnet.
func (n *Nets) reconcileDefault(ctx context.Context, net runtime.EngineNetwork) (removed bool, err error) {
	fault := n.outOfRange(net)
	if fault == "" || !n.cfg.RangeTaken {
		n.record(net, networks.Network{})
		return false, nil
	}
	n.record(net, networks.Network{Fault: fault})
	if used, err := n.cfg.Engine.NetworkUsed(ctx, net.ID); used || err != nil {
		return false, err
	}
	err = n.remove(ctx, net.ID)
	return err == nil, err
}
