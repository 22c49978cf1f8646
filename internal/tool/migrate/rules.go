package migrate

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	vnl "github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/netns"
)

// iptRule is a rule of either iptables backend, in enough detail to recognize those of Weave Net. A negated condition begins with "!".
type iptRule struct {
	chain, target     string
	in, out, src, dst string
	proto, dport      string // decimal
	state, mark       string // hexadecimal
	spi               uint32
	comment           string
	others            string // the names of all other conditions, concatenated
}

// Values of the fields of an iptRule.
const (
	iptBridge               = "weave"
	iptTCP, iptUDP, iptESP  = "6", "17", "50"
	iptStateNew, iptReplies = "8", "6"
)

// iptTable is the content of a table.
type iptTable struct {
	chains []string
	rules  []iptRule
}

// iptRemoval lists what to remove from a table. The rules in the chains and the jumps to them are implied.
type iptRemoval iptTable

func (d iptRemoval) covers(r iptRule) bool {
	return slices.Contains(d.chains, r.chain) || slices.Contains(d.chains, r.target) || slices.Contains(d.rules, r)
}

// pruneTables calls choose for each named table of each backend, and removes its choice in one transaction. It skips tables without a
// chain of Weave Net, so a rule that only looks like Weave Net's is safe once those are gone. If another program changes a table meanwhile,
// choose is called again.
func pruneTables(choose func(iptTable) iptRemoval, tables ...string) (err error) {
	for _, table := range tables {
		for _, prune := range []func(string, func(iptTable) iptRemoval) error{pruneNFT, pruneLegacy} {
			failed := prune(table, choose)
			for try := 0; try < 10 && (errors.Is(failed, unix.EAGAIN) || errors.Is(failed, unix.ENOENT)); try++ {
				failed = prune(table, choose)
			}
			if failed != nil {
				err = errors.Join(err, fmt.Errorf("iptables table %s: %w", table, failed))
			}
		}
	}
	return err
}

func isOldChain(chain string) bool { return chain == "WEAVE" || strings.HasPrefix(chain, "WEAVE-") }

// oldChains returns the chains of Weave Net whose names have a prefix.
func (t iptTable) oldChains(prefix string) []string {
	return slices.DeleteFunc(slices.Clone(t.chains), func(c string) bool { return !isOldChain(c) || !strings.HasPrefix(c, prefix) })
}

var (
	// iptPolicyDrop drops what Weave Net's network policies have not accepted.
	iptPolicyDrop = iptRule{chain: "FORWARD", out: iptBridge, target: "DROP"}
	// iptCleartextDrop drops the tunnel's packets unless IPsec encrypts them.
	iptCleartextDrop = iptRule{chain: "OUTPUT", proto: "!" + iptESP, mark: "20000/20000", others: "policy", target: "DROP"}
)

// removeRules removes Weave Net's iptables chains, rules and ipsets. See legacyTable.keepOpen for the one exception.
func removeRules(routerPort int) error {
	err := pruneTables(func(t iptTable) iptRemoval {
		return iptRemoval{chains: t.oldChains(""), rules: t.looseRules(routerPort)}
	}, "filter", "nat", "mangle")
	if err != nil {
		return err
	}
	return removeIPSets()
}

// looseRules returns the rules other than jumps that Weave Net may have put into the table's built-in chains.
func (t iptTable) looseRules(routerPort int) []iptRule {
	policies := slices.Contains(t.chains, "WEAVE-NPC")
	if !policies && !slices.Contains(t.chains, "WEAVE-EXPOSE") { // the table filter has one of them
		return nil
	}
	loose := []iptRule{
		iptCleartextDrop,
		{chain: "FORWARD", in: iptBridge, out: iptBridge, target: "ACCEPT"},
		{chain: "FORWARD", in: iptBridge, out: "!" + iptBridge, target: "ACCEPT"},
		{chain: "FORWARD", out: iptBridge, state: iptReplies, target: "ACCEPT"},
	}
	if policies {
		loose = append(loose, iptPolicyDrop, iptRule{chain: "FORWARD", out: iptBridge, state: iptStateNew, target: "NFLOG 86"})
	}
	for _, r := range t.rules {
		if r.comment == "Block non-local access to Weave Net control port" {
			loose = append(loose, r)
		}
		// Docker's bridge can have any name. It is the interface with all of these rules.
		drop := func(proto string, number int) iptRule {
			return iptRule{chain: "INPUT", in: r.in, dst: r.dst, proto: proto, dport: strconv.Itoa(number), target: "DROP"}
		}
		dns := func(proto string) iptRule {
			return iptRule{chain: "INPUT", in: r.in, proto: proto, dport: "53", target: "ACCEPT"}
		}
		if r.in == "" || r.dst == "" || r != drop(iptTCP, routerPort) {
			continue
		}
		docker := []iptRule{r, drop(iptUDP, routerPort), drop(iptUDP, routerPort+1), dns(iptTCP), dns(iptUDP)}
		if !slices.ContainsFunc(docker, func(d iptRule) bool { return !slices.Contains(t.rules, d) }) {
			loose = append(append(loose, docker...), iptRule{chain: "FORWARD", in: r.in, out: iptBridge, target: "DROP"})
		}
	}
	return loose
}

// masqueradedSubnets returns the subnets that Weave Net masquerades.
func masqueradedSubnets() ([]netip.Prefix, error) {
	var subnets []netip.Prefix
	err := pruneTables(func(t iptTable) (nothing iptRemoval) {
		for _, r := range t.rules {
			if p, err := netip.ParsePrefix(r.src); err == nil && r.chain == "WEAVE" && r.target == "MASQUERADE" && !slices.Contains(subnets, p) {
				subnets = append(subnets, p)
			}
		}
		return nothing
	}, "nat")
	return subnets, err
}

// removeIPSets destroys Weave Net's ipsets, except those that another program's rules use.
func removeIPSets() error {
	// vnl.IpsetListAll would read all members, and log every attribute that it does not know.
	const namesOnly = 2 // IPSET_FLAG_LIST_SETNAME
	req := nl.NewNetlinkRequest(unix.NFNL_SUBSYS_IPSET<<8|nl.IPSET_CMD_LIST, unix.NLM_F_DUMP)
	req.AddData(&nl.Nfgenmsg{NfgenFamily: unix.NFPROTO_IPV4})
	req.AddData(nl.NewRtAttr(nl.IPSET_ATTR_PROTOCOL, []byte{nl.IPSET_PROTOCOL}))
	req.AddData(nl.NewRtAttr(nl.IPSET_ATTR_FLAGS|unix.NLA_F_NET_BYTEORDER, nl.BEUint32Attr(namesOnly)))
	listed, err := req.Execute(unix.NETLINK_NETFILTER, 0)
	if kernelLacks(err) {
		return nil
	} else if err != nil {
		return fmt.Errorf("list ipsets: %w", err)
	}
	var sets []string
	for _, m := range listed {
		set := unix.ByteSliceToString(netns.Attribute(m[nl.SizeofNfgenmsg:], nl.IPSET_ATTR_SETNAME))
		hash, ok := strings.CutPrefix(set, "weave-") // 160 bits in about 25 digits, without leading zeros
		if ok && len(hash) >= 22 || set == "weaver-no-masq-local" {
			sets = append(sets, set)
		}
	}
	// A set is busy while another one lists it, and until the kernel has freed the deleted rules.
	for range 50 {
		sets = slices.DeleteFunc(sets, func(set string) bool {
			failed := vnl.IpsetDestroy(set)
			busy := errors.Is(failed, nl.IPSetError(nl.IPSET_ERR_BUSY))
			if failed != nil && !busy && !errors.Is(failed, unix.ENOENT) {
				err = errors.Join(err, fmt.Errorf("destroy ipset %q: %w", set, failed))
			}
			return !busy
		})
		if len(sets) == 0 {
			break
		}
		time.Sleep(20 * time.Millisecond)
	}
	return err
}

// kernelLacks reports whether a netlink request for a list failed because the kernel has no such subsystem.
func kernelLacks(err error) bool {
	return errors.Is(err, unix.EPROTONOSUPPORT) || errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EINVAL)
}

// addMatch adds the condition of an iptables extension. The layouts of info are in include/uapi/linux/netfilter/xt_*.h.
func (r *iptRule) addMatch(kind string, info []byte) {
	var b [152]byte
	copy(b[:], info)
	u16 := func(at int) uint16 { return binary.NativeEndian.Uint16(b[at:]) }
	u32 := func(at int) uint32 { return binary.NativeEndian.Uint32(b[at:]) }
	const byState, stateAlias = 1, 1 << 13
	switch {
	case kind == "comment":
		r.comment = unix.ByteSliceToString(info)
	case (kind == "tcp" || kind == "udp") && u16(0) == 0 && u16(2) == 0xffff && u16(4) == u16(6) && u32(8) == 0: // one destination port
		r.dport += strconv.Itoa(int(u16(4)))
	case kind == "conntrack" && u16(146)&^stateAlias == byState:
		r.state += iptNot(u16(148) != 0) + fmt.Sprintf("%x", u16(150))
	case kind == "state":
		r.state += fmt.Sprintf("%x", u32(0))
	case kind == "mark":
		r.mark += iptNot(b[8] != 0) + fmt.Sprintf("%x/%x", u32(0), u32(4))
	case kind == "esp" && u32(0) != 0:
		r.spi = u32(0)
	default:
		r.others += kind
	}
}

// setTarget sets the target to an iptables extension.
func (r *iptRule) setTarget(kind string, info []byte) {
	if r.target = kind; kind == "NFLOG" && len(info) >= 6 {
		r.target = fmt.Sprint("NFLOG ", binary.NativeEndian.Uint16(info[4:]))
	}
}

func iptNot(negated bool) string {
	if negated {
		return "!"
	}
	return ""
}

// iptSubnet formats an address and a mask, whose missing bytes are zero. It returns "" for all addresses.
func iptSubnet(addr, mask []byte) string {
	n := net.IPNet{IP: make(net.IP, 4), Mask: make(net.IPMask, 4)}
	copy(n.IP, addr)
	copy(n.Mask, mask)
	if [4]byte(n.Mask) == [4]byte{} {
		return ""
	}
	return n.String()
}

// iptVerdicts names NF_DROP and NF_ACCEPT.
var iptVerdicts = map[uint32]string{0: "DROP", 1: "ACCEPT"}
