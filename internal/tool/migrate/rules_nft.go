package migrate

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"math/big"
	"slices"

	"github.com/google/nftables/userdata"
	"golang.org/x/sys/unix"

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
	listed, err := conn.TableRules(table)
	if err != nil {
		return fmt.Errorf("list rules: %w", err)
	}
	for _, rule := range listed {
		t.rules = append(t.rules, decodeRule(rule))
	}
	removal, b := choose(t), table.Batch()
	for i, r := range t.rules {
		if removal.covers(r) && !slices.Contains(removal.chains, r.chain) {
			b.DelRule(r.chain, listed[i].Handle)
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

// nftField is a field of a packet's header, or its metadata.
type nftField struct{ base, offset uint64 }

const nftMetadata = 1 << 32 // a base whose offsets are NFT_META_*

// decodeRule decodes a rule. Versions of iptables differ in which conditions they write as extensions.
func decodeRule(raw nft.RawRule) iptRule {
	r := iptRule{chain: raw.Chain}
	r.comment, _ = userdata.GetString(raw.UserData, userdata.TypeComment)
	var field nftField
	var mask []byte
	for _, e := range raw.Exprs {
		switch e.Name {
		case "counter":
		case "meta":
			field, mask = nftField{nftMetadata, e.Number(unix.NFTA_META_KEY)}, nil
		case "payload":
			field, mask = nftField{e.Number(unix.NFTA_PAYLOAD_BASE), e.Number(unix.NFTA_PAYLOAD_OFFSET)}, nil
		case "bitwise":
			mask = e.Value(unix.NFTA_BITWISE_MASK)
		case "cmp":
			r.addComparison(field, mask, e.Number(unix.NFTA_CMP_OP), e.Value(unix.NFTA_CMP_DATA))
		case "match":
			r.addMatch(e.Text(unix.NFTA_MATCH_NAME), e.Bytes(unix.NFTA_MATCH_INFO))
		case "target":
			r.setTarget(e.Text(unix.NFTA_TARGET_NAME), e.Bytes(unix.NFTA_TARGET_INFO))
		case "masq":
			r.target = "MASQUERADE"
		case "log":
			r.target = fmt.Sprint("NFLOG ", e.Number(unix.NFTA_LOG_GROUP))
		case "immediate":
			code, ok := e.Verdict()
			if !ok || r.target != "" {
				r.others += e.Name
			}
			r.target = iptVerdicts[code] + e.Chain()
		default:
			r.others += e.Name
		}
	}
	return r
}

// addComparison adds a condition on the bits of a field that mask selects. A nil mask selects all.
func (r *iptRule) addComparison(field nftField, mask []byte, op uint64, value []byte) {
	if mask == nil {
		mask = bytes.Repeat([]byte{0xff}, len(value))
	}
	to, text := &r.others, new(big.Int).SetBytes(value).String()
	device := unix.ByteSliceToString(value)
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
