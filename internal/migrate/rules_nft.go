package migrate

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/google/nftables/userdata"
	mnl "github.com/mdlayher/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
)

// pruneNFT implements pruneTables for one table of iptables-nft.
func pruneNFT(tableName string, choose func(iptTable) iptRemoval) error {
	table := nft.Table{Family: nft.FamilyIPv4, Name: tableName}
	var chains map[string]int
	conn, err := nft.Open(nil)
	if err == nil {
		defer conn.Close()
		chains, err = conn.ChainUses(table)
	}
	if kernelLacks(err) {
		return nil
	}
	t := iptTable{chains: slices.Sorted(maps.Keys(chains))}
	if err != nil || !slices.ContainsFunc(t.chains, isOldChain) {
		return err
	}
	// conn.Rules would omit the conditions that its library does not know, and so make different rules look alike.
	listed, err := netns.Retry(func() ([][]byte, error) {
		req := nl.NewNetlinkRequest(unix.NFNL_SUBSYS_NFTABLES<<8|unix.NFT_MSG_GETRULE, unix.NLM_F_DUMP)
		req.AddData(&nl.Nfgenmsg{NfgenFamily: unix.NFPROTO_IPV4})
		req.AddData(nl.NewRtAttr(unix.NFTA_RULE_TABLE, nl.ZeroTerminated(tableName)))
		return req.Execute(unix.NETLINK_NETFILTER, 0)
	})
	if err != nil {
		return fmt.Errorf("list rules: %w", err)
	}
	var handles []uint64
	for _, m := range listed {
		rule := nftValue(m[nl.SizeofNfgenmsg:])
		t.rules, handles = append(t.rules, rule.rule()), append(handles, rule.at(unix.NFTA_RULE_HANDLE).number())
	}
	removal, b := choose(t), table.Batch()
	for i, r := range t.rules {
		if removal.covers(r) && !slices.Contains(removal.chains, r.chain) {
			b.DelRule(r.chain, handles[i])
		}
	}
	for _, chain := range removal.chains {
		b.FlushChain(chain)
	}
	for _, chain := range removal.chains {
		b.DelChain(chain)
	}
	return conn.Commit(b)
}

// nftValue is the value of a netlink attribute of nf_tables.
type nftValue []byte

func (v nftValue) at(kind uint16) nftValue { return netns.Attribute(v, kind) }
func (v nftValue) text() string            { return unix.ByteSliceToString(v) }

func (v nftValue) number() (n uint64) {
	for _, b := range v {
		n = n<<8 | uint64(b)
	}
	return n
}

// nftField is a field of a packet's header, or its metadata.
type nftField struct{ base, offset uint64 }

const nftMetadata = 1 << 32 // a base whose offsets are NFT_META_*

// rule decodes a rule. Versions of iptables differ in which conditions they write as extensions.
func (v nftValue) rule() iptRule {
	r := iptRule{chain: v.at(unix.NFTA_RULE_CHAIN).text()}
	r.comment, _ = userdata.GetString(v.at(unix.NFTA_RULE_USERDATA), userdata.TypeComment)
	var field nftField
	var mask []byte
	list, _ := mnl.UnmarshalAttributes(v.at(unix.NFTA_RULE_EXPRESSIONS))
	for _, item := range list {
		switch kind, e := nftValue(item.Data).at(unix.NFTA_EXPR_NAME).text(), nftValue(item.Data).at(unix.NFTA_EXPR_DATA); kind {
		case "counter":
		case "meta":
			field, mask = nftField{nftMetadata, e.at(unix.NFTA_META_KEY).number()}, nil
		case "payload":
			field, mask = nftField{e.at(unix.NFTA_PAYLOAD_BASE).number(), e.at(unix.NFTA_PAYLOAD_OFFSET).number()}, nil
		case "bitwise":
			mask = e.at(unix.NFTA_BITWISE_MASK).at(unix.NFTA_DATA_VALUE)
		case "cmp":
			r.addComparison(field, mask, e.at(unix.NFTA_CMP_OP).number(), e.at(unix.NFTA_CMP_DATA).at(unix.NFTA_DATA_VALUE))
		case "match":
			r.addMatch(e.at(unix.NFTA_MATCH_NAME).text(), e.at(unix.NFTA_MATCH_INFO))
		case "target":
			r.setTarget(e.at(unix.NFTA_TARGET_NAME).text(), e.at(unix.NFTA_TARGET_INFO))
		case "masq":
			r.target = "MASQUERADE"
		case "log":
			r.target = fmt.Sprint("NFLOG ", e.at(unix.NFTA_LOG_GROUP).number())
		case "immediate":
			verdict := e.at(unix.NFTA_IMMEDIATE_DATA).at(unix.NFTA_DATA_VERDICT)
			if verdict == nil || r.target != "" {
				r.others += kind
			}
			r.target = iptVerdicts[uint32(verdict.at(unix.NFTA_VERDICT_CODE).number())] + verdict.at(unix.NFTA_VERDICT_CHAIN).text()
		default:
			r.others += kind
		}
	}
	return r
}

// addComparison adds a condition on the bits of a field that mask selects. A nil mask selects all.
func (r *iptRule) addComparison(field nftField, mask []byte, op uint64, value nftValue) {
	if mask == nil {
		mask = bytes.Repeat([]byte{0xff}, len(value))
	}
	to, text := &r.others, fmt.Sprint(value.number())
	device := value.text()
	if len(device) == len(value) {
		device += "+"
	}
	switch field {
	case nftField{nftMetadata, unix.NFT_META_IIFNAME}:
		to, text = &r.in, device
	case nftField{nftMetadata, unix.NFT_META_OIFNAME}:
		to, text = &r.out, device
	case nftField{nftMetadata, unix.NFT_META_L4PROTO}, nftField{unix.NFT_PAYLOAD_NETWORK_HEADER, 9}:
		to = &r.proto
	case nftField{unix.NFT_PAYLOAD_NETWORK_HEADER, 12}:
		to, text = &r.src, iptSubnet(value, mask)
	case nftField{unix.NFT_PAYLOAD_NETWORK_HEADER, 16}:
		to, text = &r.dst, iptSubnet(value, mask)
	case nftField{unix.NFT_PAYLOAD_TRANSPORT_HEADER, 2}:
		to = &r.dport
	case nftField{nftMetadata, unix.NFT_META_MARK}:
		if len(value) == 4 && len(mask) == 4 {
			to, text = &r.mark, fmt.Sprintf("%x/%x", binary.NativeEndian.Uint32(value), binary.NativeEndian.Uint32(mask))
		}
	}
	if op > unix.NFT_CMP_NEQ {
		to = &r.others
	}
	*to += iptNot(op == unix.NFT_CMP_NEQ) + text
}
