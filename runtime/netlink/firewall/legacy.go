package firewall

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/xtables"
	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
	"weave.example/weave/runtime/netlink/queries"
)

// iptables-legacy has its own tables, which nf_tables does not show. A change would mean rewriting a whole table in a race with other
// programs. Weave therefore only checks whether the policy of FORWARD is DROP.

const maxLegacyTable = 64 << 20 // bytes

// legacyWarnings returns advice for each legacy FORWARD chain that drops by policy.
func (fw *Firewall) legacyWarnings() []string {
	var out []string
	for _, l := range xtables.Families {
		drops := false
		err := fw.ns.Do(func() (err error) {
			drops, err = forwardDrops(l)
			return err
		})
		if err != nil {
			fw.log.Debug("cannot read iptables-legacy", "command", l.Command, "err", err)
		}
		if drops {
			out = append(out, fmt.Sprintf("the chain FORWARD of %s drops forwarded packets, and weave changes only nftables: "+
				"%[1]s -I FORWARD -i %[2]s -j ACCEPT; %[1]s -I FORWARD -o %[2]s -j ACCEPT", l.Command, fw.bridge))
		}
	}
	return out
}

// forwardDrops reports whether the policy of the chain FORWARD is DROP.
func forwardDrops(l xtables.Family) (bool, error) {
	if tables, _ := l.Tables(); !slices.Contains(tables, "filter") {
		return false, nil // the kernel lacks the table, or it is unused
	}
	info, err := l.Info("filter")
	if err != nil {
		return false, err
	}
	if info.Size > maxLegacyTable {
		return false, fmt.Errorf("a table of %d bytes", info.Size)
	}
	entries, err := l.Read(info)
	if err != nil {
		return false, err
	}
	policy, ok := l.Parse(entries[min(info.Policies[unix.NF_INET_FORWARD], info.Size):])
	return ok && policy.Drops(), nil
}

// ForeignRules describes packet filter rules in a container's namespace that are not weave's. It returns "" if there are none. Only the
// shortcuts of rootless containers need it.
func ForeignRules(ns *netns.NS) (string, error) {
	conn, err := nft.Open(ns)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	tables, err := conn.Tables(nft.FamilyAny)
	if err != nil {
		return "", err
	}
	for _, t := range tables {
		if t.Name != filterTable.Name && t.Name != outletTable.Name && !strings.HasPrefix(t.Name, queries.TablePrefix) {
			return "nftables has a table " + t.Name, nil
		}
	}
	for _, l := range xtables.Families {
		var used bool
		if err := ns.Do(func() (err error) { used, err = hasRules(l); return err }); err != nil {
			return "", err
		}
		if used {
			return "those of " + l.Command, nil
		}
	}
	return "", nil
}

// emptyTable is the number of entries in a table without rules: the ends of three chains and of the table.
const emptyTable = 4

// hasRules reports whether the table filter has rules. If the list of tables is unreadable, the query makes the kernel create an empty table.
func hasRules(l xtables.Family) (bool, error) {
	if tables, err := l.Tables(); err == nil && !slices.Contains(tables, "filter") {
		return false, nil
	}
	info, err := l.Info("filter")
	if errors.Is(err, unix.EAFNOSUPPORT) || errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOPROTOOPT) { // the kernel lacks it
		return false, nil
	}
	return info.Entries > emptyTable, err
}
