package firewall

import (
	"errors"
	"slices"

	"github.com/google/nftables"

	"weave.example/weave/internal/util/xtables"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/nft"
)

// dockersChain marks the tables of iptables that Docker uses. DOCKER-USER does not: Docker 20.10 has none for IPv6.
const dockersChain = "DOCKER"

// PassGateway writes runtime.GatewayRules and the forwardings of published ports, or with on false removes them. It does the same with
// runtime.GatewayClamp, which an mtu of 0 removes. It writes nothing before the host table is wanted.
func (fw *Firewall) PassGateway(on bool, published []runtime.Forwarding, mtu int) error {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	if on && !fw.gateway {
		fw.listLinks()
	}
	fw.gateway = on
	fw.published = slices.Clone(published)
	fw.gatewayMTU = mtu
	if !fw.exposing {
		return nil
	}
	_, err := fw.assertRules() // the warnings are those of SetExposed
	return err
}

// DockerFilters6 reports whether Docker keeps rules for IPv6. Without them its own bridges have no IPv6 outwards either. It fails if
// they are out of weave's reach.
func (fw *Firewall) DockerFilters6() (bool, error) {
	chains, err := fw.allChains()
	if err != nil {
		return false, err
	}
	for _, c := range chains {
		if c.Table.Family == nft.FamilyIPv6 && (c.Name == dockersChain || c.Table.Name == "docker-bridges") {
			return true, nil
		}
	}
	return false, fw.ns.Do(func() error {
		if tables, _ := xtables.IPv6.Tables(); slices.Contains(tables, "nat") {
			return errors.New("weave changes only nftables, and Docker uses ip6tables-legacy: switch the host to iptables-nft, and reboot")
		}
		return nil
	})
}

func (fw *Firewall) allChains() ([]*nftables.Chain, error) {
	conn, err := nft.Open(fw.ns)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.Chains(nft.FamilyAny)
}
