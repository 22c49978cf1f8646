package check

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/runtime/netlink/nft"
)

// families names the table families that see packets between hosts.
var families = map[nftables.TableFamily]string{
	nftables.TableFamilyIPv4: "ip", nftables.TableFamilyIPv6: "ip6", nftables.TableFamilyINet: "inet", nftables.TableFamilyNetdev: "netdev",
}

// readNftables reads the nf_tables rules, including those created by iptables-nft. If a table is unreadable, it returns the others with the
// error. The rules read their sets through c.
func readNftables(c *nft.Conn) ([]table, error) {
	all, err := c.Tables(nft.FamilyAny)
	if err != nil {
		return nil, err
	}
	chains, err := c.Chains(nft.FamilyAny)
	if err != nil {
		return nil, err
	}
	var tables []table
	var errs []error
	for _, t := range all {
		if families[t.Family] == "" || ourTable(t.Name) || dormant(t) {
			continue
		}
		one, err := readTable(c, nft.Table{Family: t.Family, Name: t.Name}, chains)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", one.name, err))
			continue
		}
		tables = append(tables, one)
	}
	return tables, errors.Join(errs...)
}

// ourTable reports whether weave created the table. Those are named after the bridge, and drop VXLAN from unknown hosts on purpose.
func ourTable(name string) bool {
	bridge, _, _ := strings.Cut(name, "-")
	return strings.TrimRight(bridge, "0123456789") == config.BridgeName
}

// dormant reports whether a table is disabled. The kernel sends the flags big-endian, but the library reads them in host byte order.
func dormant(t *nftables.Table) bool {
	return binary.BigEndian.Uint32(binary.NativeEndian.AppendUint32(nil, t.Flags))&unix.NFT_TABLE_F_DORMANT != 0
}

func readTable(c *nft.Conn, t nft.Table, chains []*nftables.Chain) (table, error) {
	out := table{
		name: "table " + families[t.Family] + " " + t.Name, chains: map[string][]rule{},
		ipv4: t.Family != nftables.TableFamilyIPv6, ipv6: t.Family != nftables.TableFamilyIPv4,
	}
	chains = slices.DeleteFunc(slices.Clone(chains), func(ch *nftables.Chain) bool { return ch.Table.Name != t.Name || ch.Table.Family != t.Family })
	if !slices.ContainsFunc(chains, filtersHost) {
		return out, nil
	}
	sets := setsOf(c, t)
	for _, ch := range chains {
		rules, err := c.Rules(t, ch.Name)
		if err != nil {
			return out, err
		}
		for i, r := range rules {
			out.chains[ch.Name] = append(out.chains[ch.Name], rule{
				name:   fmt.Sprintf("rule %d (handle %d)", i+1, r.Handle),
				decide: func(p packet) []decision { return evaluate(r.Exprs, sets, p) },
			})
		}
		if filtersHost(ch) {
			out.hooks = append(out.hooks, hook{ch.Name, ch.Policy != nil && *ch.Policy == nftables.ChainPolicyDrop})
		}
	}
	return out, nil
}

// setsOf returns a reader that loads each of a table's sets on first use.
func setsOf(c *nft.Conn, t nft.Table) setReader {
	read := map[string][]nftables.SetElement{}
	return func(name string) (elements []nftables.SetElement, err error) {
		elements, ok := read[name]
		if !ok {
			if elements, err = c.Elements(t, name); err == nil {
				read[name] = elements
			}
		}
		return elements, err
	}
}

// filtersHost reports whether ch is a base chain that filters the host's own packets.
func filtersHost(ch *nftables.Chain) bool {
	return ch.Hooknum != nil && ch.Type != nftables.ChainTypeNAT && *ch.Hooknum != *nftables.ChainHookForward
}
