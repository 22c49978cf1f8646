package nft

import (
	"cmp"
	"crypto/sha256"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	mnl "github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// Family is the address family of a table.
type Family = nftables.TableFamily

// The families that weave uses.
const (
	FamilyAny    = nftables.TableFamilyUnspecified // for listing only
	FamilyIPv4   = nftables.TableFamilyIPv4
	FamilyIPv6   = nftables.TableFamilyIPv6
	FamilyInet   = nftables.TableFamilyINet
	FamilyBridge = nftables.TableFamilyBridge
)

// Table names a table.
type Table struct {
	Family Family
	Name   string
}

// Compare orders tables by family and name.
func (t Table) Compare(o Table) int {
	return cmp.Or(cmp.Compare(t.Family, o.Family), cmp.Compare(t.Name, o.Name))
}

// Hook is the place of a base chain in the packet's way.
type Hook struct {
	NAT      bool // the chain's type is nat, not filter
	Num      uint32
	Priority int32
	Drop     bool // its policy is drop, not accept
}

// Values of Hook.Num. They are the same in all families that weave uses.
const Prerouting, Input, Forward, Output, Postrouting = 0, 1, 2, 3, 4

// Values of Hook.Priority for IP. The default, 0, is that of filters.
const PriorityRaw, PriorityDNAT, PrioritySNAT = -300, -100, 100

// PriorityFirst puts a chain of the family bridge before those of other programs.
const PriorityFirst = -310

// Batch is a list of changes to one table. The message layout is that of include/uapi/linux/netfilter/nf_tables.h.
type Batch struct {
	Table    Table
	messages []mnl.Message
	cuts     []int // ascending indexes of the messages before which the batch may be split
	jumps    int   // rules that name a chain
	err      error // first encoding error; Commit returns it
}

// Batch returns an empty batch for the table.
func (t Table) Batch() *Batch { return &Batch{Table: t} }

// Len returns the number of changes.
func (b *Batch) Len() int { return len(b.messages) }

// Jumps returns how many of the added rules jump or go to a named chain.
func (b *Batch) Jumps() int { return b.jumps }

// Digest returns a hash of the changes.
func (b *Batch) Digest() [32]byte {
	sum := sha256.New()
	for i := range b.messages {
		sum.Write(b.messages[i].Data)
	}
	return [32]byte(sum.Sum(nil))
}

// Append adds the changes of another batch.
func (b *Batch) Append(other *Batch) {
	b.messages = append(b.messages, other.messages...)
	b.jumps += other.jumps
	b.err = cmp.Or(b.err, other.err)
}

// AllowSplit lets Commit end a transaction here if the socket cannot hold the whole batch. The table must work in that state.
func (b *Batch) AllowSplit() { b.cuts = append(b.cuts, len(b.messages)) }

// objects returns the attributes of the messages of one kind.
func (b *Batch) objects(kind mnl.HeaderType) (list []object) {
	for _, m := range b.messages {
		if m.Header.Type&0xff == kind {
			list = append(list, objectOf(m))
		}
	}
	return list
}

// message encodes a request about the table. write adds the attributes after the table's name, and may be nil.
func (t Table) message(kind int, flags mnl.HeaderFlags, write func(*attrs)) mnl.Message {
	a := attrs{b: append(make([]byte, 0, 512), byte(t.Family), unix.NFNETLINK_V0, 0, 0)}
	a.text(unix.NFTA_TABLE_NAME, t.Name) // the table has the same attribute number in all kinds of messages
	if write != nil {
		write(&a)
	}
	return mnl.Message{Header: mnl.Header{Type: mnl.HeaderType(unix.NFNL_SUBSYS_NFTABLES<<8 | kind), Flags: mnl.Request | flags}, Data: a.b}
}

func (b *Batch) add(kind int, flags mnl.HeaderFlags, write func(*attrs)) {
	b.messages = append(b.messages, b.Table.message(kind, flags, write))
}

// addNamed adds a message that has only a name besides the table's.
func (b *Batch) addNamed(kind int, flags mnl.HeaderFlags, attr uint16, name string) {
	b.add(kind, flags, func(a *attrs) { a.text(attr, name) })
}

// AddTable creates the table unless it exists.
func (b *Batch) AddTable() { b.add(unix.NFT_MSG_NEWTABLE, mnl.Create, nil) }

// AddOwnedTable creates a table that only the committing Conn can change, and that the kernel deletes when that Conn is closed.
func (b *Batch) AddOwnedTable() {
	const owner = 2 // NFT_TABLE_F_OWNER
	b.add(unix.NFT_MSG_NEWTABLE, mnl.Create, func(a *attrs) { a.u32(unix.NFTA_TABLE_FLAGS, owner) })
}

// DelTable deletes the table, which must exist.
func (b *Batch) DelTable() { b.add(unix.NFT_MSG_DELTABLE, 0, nil) }

// DropTable deletes the table if it exists.
func (b *Batch) DropTable() {
	b.AddTable()
	b.DelTable()
}

// FlushTable deletes all rules of the table.
func (b *Batch) FlushTable() { b.add(unix.NFT_MSG_DELRULE, 0, nil) }

// AddChain creates a chain unless it exists.
func (b *Batch) AddChain(name string) {
	b.addNamed(unix.NFT_MSG_NEWCHAIN, mnl.Create, unix.NFTA_CHAIN_NAME, name)
}

// AddNewChain creates a chain. The transaction fails if the chain exists.
func (b *Batch) AddNewChain(name string) {
	b.addNamed(unix.NFT_MSG_NEWCHAIN, mnl.Create|mnl.Excl, unix.NFTA_CHAIN_NAME, name)
}

// AddBaseChain creates a chain at a hook, or sets the policy of one that exists.
func (b *Batch) AddBaseChain(name string, hook Hook) {
	kind := nftables.ChainTypeFilter
	if hook.NAT {
		kind = nftables.ChainTypeNAT
	}
	policy := nftables.ChainPolicyAccept
	if hook.Drop {
		policy = nftables.ChainPolicyDrop
	}
	b.add(unix.NFT_MSG_NEWCHAIN, mnl.Create, func(a *attrs) {
		a.text(unix.NFTA_CHAIN_NAME, name)
		a.nest(unix.NFTA_CHAIN_HOOK, func() {
			a.u32(unix.NFTA_HOOK_HOOKNUM, hook.Num)
			a.u32(unix.NFTA_HOOK_PRIORITY, uint32(hook.Priority))
		})
		a.u32(unix.NFTA_CHAIN_POLICY, uint32(policy))
		a.text(unix.NFTA_CHAIN_TYPE, string(kind))
	})
}

// FlushChain deletes all rules of a chain.
func (b *Batch) FlushChain(name string) {
	b.addNamed(unix.NFT_MSG_DELRULE, 0, unix.NFTA_RULE_CHAIN, name)
}

// DelChain deletes a chain that nothing refers to.
func (b *Batch) DelChain(name string) {
	b.addNamed(unix.NFT_MSG_DELCHAIN, 0, unix.NFTA_CHAIN_NAME, name)
}

// Rule appends a rule to a chain.
func (b *Batch) Rule(chain string, parts ...Expr) { b.rule(unix.NLM_F_APPEND, chain, 0, "", parts) }

// CommentedRule appends a rule with a comment.
func (b *Batch) CommentedRule(chain, comment string, parts ...Expr) {
	b.rule(unix.NLM_F_APPEND, chain, 0, comment, parts)
}

// InsertRule puts a rule with a comment behind the rule with a handle, or at the head of the chain if that is 0.
func (b *Batch) InsertRule(chain string, behind uint64, comment string, parts ...Expr) {
	if behind == 0 {
		b.rule(0, chain, 0, comment, parts)
	} else {
		b.rule(unix.NLM_F_APPEND, chain, behind, comment, parts)
	}
}

func (b *Batch) rule(flags mnl.HeaderFlags, chain string, position uint64, comment string, parts []Expr) {
	b.add(unix.NFT_MSG_NEWRULE, mnl.Create|flags, func(a *attrs) {
		var proto uint32 // of an iptables match
		a.text(unix.NFTA_RULE_CHAIN, chain)
		if position != 0 {
			a.u64(unix.NFTA_RULE_POSITION, position)
		}
		a.nest(unix.NFTA_RULE_EXPRESSIONS, func() {
			for _, e := range Seq(parts...) {
				b.err = cmp.Or(b.err, a.expr(b.Table.Family, e))
				switch e := e.(type) {
				case *expr.Verdict:
					if e.Chain != "" {
						b.jumps++
					}
				case *expr.Match:
					proto = matchProtos[e.Name]
				}
			}
		})
		if proto != 0 {
			a.nest(unix.NFTA_RULE_COMPAT, func() {
				a.u32(unix.NFTA_RULE_COMPAT_PROTO, proto)
				a.u32(unix.NFTA_RULE_COMPAT_FLAGS, 0)
			})
		}
		var data []byte
		if comment != "" {
			data = userdata.AppendString(data, userdata.TypeComment, comment)
		}
		if flags == unix.NLM_F_APPEND && position == 0 {
			data = userdata.Append(data, stamp, []byte{1})
		}
		if data != nil {
			a.bytes(unix.NFTA_RULE_USERDATA, data)
		}
	})
}

// matchProtos lists the iptables matches that the kernel accepts only if the rule declares their protocol (net/netfilter/nft_compat.c).
var matchProtos = map[string]uint32{"tcp": unix.IPPROTO_TCP, "udp": unix.IPPROTO_UDP}

// DelRule deletes the rule with a handle.
func (b *Batch) DelRule(chain string, handle uint64) {
	b.add(unix.NFT_MSG_DELRULE, 0, func(a *attrs) {
		a.text(unix.NFTA_RULE_CHAIN, chain)
		a.u64(unix.NFTA_RULE_HANDLE, handle)
	})
}

const objectCounter = 1 // NFT_OBJECT_COUNTER

// AddCounter creates a named counter unless it exists.
func (b *Batch) AddCounter(name string) {
	b.add(unix.NFT_MSG_NEWOBJ, mnl.Create, func(a *attrs) {
		a.text(unix.NFTA_OBJ_NAME, name)
		a.u32(unix.NFTA_OBJ_TYPE, objectCounter)
		a.nest(unix.NFTA_OBJ_DATA, func() {})
	})
}

// DelCounter deletes a named counter.
func (b *Batch) DelCounter(name string) {
	b.add(unix.NFT_MSG_DELOBJ, 0, func(a *attrs) {
		a.text(unix.NFTA_OBJ_NAME, name)
		a.u32(unix.NFTA_OBJ_TYPE, objectCounter)
	})
}
