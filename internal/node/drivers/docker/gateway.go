package docker

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/runtime"
)

// gatewayLabel marks a gateway network that weave has created.
const gatewayLabel = "works.weave.gateway"

// optionBridgeName names the bridge of a network. Without it, Docker takes the first shortID digits of the network's ID.
const (
	optionBridgeName = "com.docker.network.bridge.name"
	shortID          = 12
)

// gatewayOptions are those that Docker would give its gateway network (moby/moby, libnetwork).
var gatewayOptions = map[string]string{
	optionBridgeName:                                 runtime.GatewayBridge,
	"com.docker.network.bridge.enable_icc":           "false",
	"com.docker.network.bridge.enable_ip_masquerade": "true",
}

// isOurGateway reports whether n is a gateway network that weave created. One without labels is recognised by its subnet and options.
func isOurGateway(n runtime.EngineNetwork) bool {
	if n.Name != runtime.GatewayBridge || len(n.Subnets) == 0 {
		return false
	}
	if len(n.Labels) > 0 {
		return n.Labels[gatewayLabel] != ""
	}
	options := maps.Clone(n.Options)
	delete(options, "com.docker.network.enable_ipv4") // Docker adds these two
	delete(options, "com.docker.network.enable_ipv6")
	return len(n.Subnets) == 1 && n.Subnets[0].Prefix == runtime.GatewaySubnet() && maps.Equal(options, gatewayOptions)
}

// syncGateway creates the gateway network if it is missing, and replaces weave's own if it takes addresses that the host may need. engine
// lists Docker's networks. The caller holds n.syncing.
func (n *Nets) syncGateway(ctx context.Context, engine []runtime.EngineNetwork) error {
	misfit := ""
	defer func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.gatewayMisfit = misfit
	}()
	i := slices.IndexFunc(engine, func(net runtime.EngineNetwork) bool { return net.Name == runtime.GatewayBridge })
	if i >= 0 && !isOurGateway(engine[i]) {
		return nil
	}
	host, err := n.hostSubnets(ctx, engine)
	if err != nil {
		return err
	}
	subnet, found := host.Choose(runtime.GatewaySubnet(), runtime.GatewaySubnet().Bits())
	if i >= 0 {
		was := engine[i].Subnets[0].Prefix
		why := host.Objection(was)
		if why == "" {
			return nil
		}
		remedy := "No other subnet is free: add an unused range to default-address-pools in daemon.json, and restart Docker"
		if found {
			remedy = n.removeGateway(ctx, engine[i].ID)
		}
		if remedy != "" {
			misfit = fmt.Sprintf("the subnet %s of Docker's network %s %s, and this host cannot reach other machines at those addresses. %s",
				was, runtime.GatewayBridge, why, remedy)
			return nil
		}
		n.cfg.Log.Info("Docker's gateway network gets another subnet", "subnet", subnet, "why", was.String()+" "+why)
	}
	if !found { // Docker chooses when a container needs it
		return nil
	}
	_, err = n.cfg.Engine.CreateNetwork(ctx, runtime.EngineNetwork{
		Name: runtime.GatewayBridge, Driver: "bridge", Subnets: []runtime.NetworkSubnet{{Prefix: subnet}},
		Options: gatewayOptions, Labels: map[string]string{gatewayLabel: "true"},
	})
	return err
}

// removeGateway removes the gateway network, or returns what the user must do first. Stopped containers do not refer to it.
func (n *Nets) removeGateway(ctx context.Context, id string) (remedy string) {
	users, err := n.cfg.Engine.NetworkUsers(ctx, id)
	if len(users) > 0 {
		return fmt.Sprintf("weave replaces the network when no container runs in it: run 'docker stop %s', and once this problem has gone, 'docker start %[1]s'",
			strings.Join(users, " "))
	}
	if err == nil {
		err = n.cfg.Engine.RemoveNetwork(ctx, id)
	}
	if err != nil {
		return fmt.Sprintf("weave cannot replace the network (%v). If a swarm holds it, run 'docker swarm leave', and join again once this problem has gone", err)
	}
	return ""
}

// brokenGateway describes a gateway network whose bridge carries no traffic, and otherwise returns "".
func brokenGateway(n runtime.EngineNetwork) string {
	name := n.Options[optionBridgeName]
	if name == "" && len(n.ID) >= shortID {
		name = "br-" + n.ID[:shortID]
	}
	all, err := net.Interfaces()
	if err != nil || n.Driver != "bridge" {
		return ""
	}
	text := "the containers in weave's networks have no outbound traffic and no published ports through Docker's network " + n.Name +
		", because its bridge " + name
	switch i := slices.IndexFunc(all, func(link net.Interface) bool { return link.Name == name }); {
	case i < 0:
		return text + " is gone; restart Docker"
	case all[i].Flags&net.FlagUp == 0:
		return text + " is down; run 'ip link set " + name + " up'"
	}
	return ""
}

// hostSubnets returns what decides the gateway network's subnet. The caller holds n.syncing.
func (n *Nets) hostSubnets(ctx context.Context, engine []runtime.EngineNetwork) (host runtime.HostSubnets, err error) {
	if err := n.readPools(ctx); err != nil {
		return host, err
	}
	if n.poolsSet {
		host.Pools = n.pools
	}
	host.Networks = []netip.Prefix{n.cfg.Range}
	for _, c := range n.cfg.Catalogue.List() {
		host.Networks = append(host.Networks, c.Subnet)
	}
	for _, net := range engine {
		for _, s := range net.Subnets {
			if net.Name != runtime.GatewayBridge {
				host.Networks = append(host.Networks, s.Prefix)
			}
		}
	}
	host.Routes, err = n.cfg.Routes(runtime.GatewayBridge)
	return host, err
}
