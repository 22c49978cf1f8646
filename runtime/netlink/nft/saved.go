package nft

import (
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"golang.org/x/sys/unix"
)

// Unsaved matches every packet, and leaves the rest of its rule out of a copy. It overwrites R0. Before Linux 5.3 the packet needs an
// outgoing interface.
//
// It compares that interface with a name that none can have. The command nft prints the name as it is, which starts a comment:
//
//	oifname != "unsaved" #" @th,192,32 . @th,136,8 @flows accept
//
// That is an accident of nft. A release that escaped the quote would print rules that it cannot read. Only these rules may therefore use it:
//
//   - Those whose key joins addresses with a field that has no type in nft: the packet that an ICMP error quotes, the identifier of an echo,
//     and that of a fragment. nft before 1.0.3 reads no such field in a concatenation. Later releases need a set that is declared by typeof,
//     which the typed key of a flow cannot share, and 1.0.6 aborts when it lists one with five parts. A key without the field would let more
//     packets pass, and a detour through the packet's mark would destroy the mark.
//   - The lookup of forwarded ports. Its copy would take the ports from the host at a boot, and send their packets to addresses that other
//     containers may have. The rule must outlast the daemon, so its table can have no owner and its elements no timeout. Whatever else
//     nftables keeps is in the copy too.
//   - QueueTarget. nft prints it as the statement that the kernel lacks.
//
// The tests of saved rulesets list these rules.
func Unsaved() Expr { return MetaIsNot(unix.NFT_META_OIFNAME, IfName(unsavedName)...) }

// UnsavedIncoming is like Unsaved, but compares the incoming interface.
func UnsavedIncoming() Expr { return MetaIsNot(unix.NFT_META_IIFNAME, IfName(unsavedName)...) }

const unsavedName = `unsaved" #`

// MaxComment is the length in bytes of the longest comment that the command nft reads.
const MaxComment = 128

// Mark loads a constant as a part of a key, with the type TypeMark. The command nft cannot read a key that contains a Constant.
func Mark(to, value uint32) Expr {
	return append(Meta(unix.NFT_META_MARK, to), &expr.Bitwise{SourceRegister: to, DestRegister: to, Len: 4, Mask: Native32(0), Xor: Native32(value)})
}

// Owned returns the table with the name that CommitOwned needs. That name ends in a space, which the command nft prints but does not read.
// A copy is therefore another table, and ends with the command that loads it. Under the same name, the kernel would refuse the whole ruleset.
//
// Such a table cannot be listed by its name. nft 0.9.8 does not know owners, and prints flags that it cannot read. Owners are therefore only
// for namespaces whose rules the daemon does not watch, and for rules that must never be missing.
func (t Table) Owned() Table { return Table{t.Family, t.Name + " "} }

// stamp is the type of an entry in the user data of the rules that a Batch appends. Other programs ignore it, so a copy lacks it.
const stamp userdata.Type = 'W'

// Original reports whether a rule with this user data was appended by a Batch, and is no copy.
func Original(data []byte) bool { return len(userdata.Get(data, stamp)) > 0 }
