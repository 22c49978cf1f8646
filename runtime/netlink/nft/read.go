package nft

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	mnl "github.com/mdlayher/netlink"
	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/netns"
)

// Tables lists the tables of a family.
func (c *Conn) Tables(family Family) ([]*nftables.Table, error) {
	tables, err := c.lib.ListTablesOfFamily(family)
	if err != nil {
		return nil, fmt.Errorf("list tables: %w", err)
	}
	return tables, nil
}

// Exists reports whether a table exists.
func (c *Conn) Exists(t Table) (bool, error) {
	tables, err := c.Tables(t.Family)
	return slices.ContainsFunc(tables, func(found *nftables.Table) bool { return found.Name == t.Name }), err
}

// Chains lists the chains of all tables of a family.
func (c *Conn) Chains(family Family) ([]*nftables.Chain, error) {
	chains, err := c.lib.ListChainsOfTableFamily(family)
	if err != nil {
		return nil, fmt.Errorf("list chains: %w", err)
	}
	return chains, nil
}

// Rules lists the rules of a chain. A missing chain has none.
func (c *Conn) Rules(t Table, chain string) ([]*nftables.Rule, error) {
	_ = c.extend() // the request fails too
	rules, err := c.lib.GetRules(&nftables.Table{Name: t.Name, Family: t.Family}, &nftables.Chain{Name: chain})
	if err != nil && !errors.Is(err, unix.ENOENT) {
		return nil, fmt.Errorf("list rules of %s %s: %w", t.Name, chain, err)
	}
	return rules, nil
}

// RawExpr is an expression as the kernel lists it. Its methods read attributes.
type RawExpr struct {
	Name string
	data object
}

// Bytes returns an attribute, or nil.
func (e RawExpr) Bytes(kind uint16) []byte { return netns.Attribute(e.data, kind) }

// Has reports whether the expression has an attribute.
func (e RawExpr) Has(kind uint16) bool { return e.Bytes(kind) != nil }

// Number returns an attribute that is a number.
func (e RawExpr) Number(kind uint16) uint64 { return e.data.number(kind) }

// Text returns an attribute that is a string.
func (e RawExpr) Text(kind uint16) string { return e.data.text(kind) }

// Value returns an attribute that is a constant.
func (e RawExpr) Value(kind uint16) []byte {
	return netns.Attribute(e.Bytes(kind), unix.NFTA_DATA_VALUE)
}

// Accepts reports whether the expression is the verdict accept.
func (e RawExpr) Accepts() bool {
	return e.verdict().number(unix.NFTA_VERDICT_CODE) == uint64(expr.VerdictAccept)
}

// Verdict returns the code of the expression's verdict, if it is one.
func (e RawExpr) Verdict() (code uint32, ok bool) {
	return uint32(e.verdict().number(unix.NFTA_VERDICT_CODE)), e.verdict() != nil
}

// Chain returns the chain that the expression jumps or goes to, or "".
func (e RawExpr) Chain() string { return e.verdict().text(unix.NFTA_VERDICT_CHAIN) }

// verdict returns the expression's verdict, or nil.
func (e RawExpr) verdict() object {
	if e.Name != "immediate" {
		return nil
	}
	return netns.Attribute(e.Bytes(unix.NFTA_IMMEDIATE_DATA), unix.NFTA_DATA_VERDICT)
}

// RawRules is like Rules, which omits the expressions that the library does not know.
func (c *Conn) RawRules(t Table, chain string) (rules [][]RawExpr, err error) {
	got, err := c.sock.Execute(t.message(unix.NFT_MSG_GETRULE, mnl.Dump, func(a *attrs) { a.text(unix.NFTA_RULE_CHAIN, chain) }))
	if err != nil {
		return nil, fmt.Errorf("list rules of %s %s: %w", t.Name, chain, err)
	}
	for _, m := range got {
		rules = append(rules, objectOf(m).rule().Exprs)
	}
	return rules, nil
}

// RawRule is a rule as the kernel lists it.
type RawRule struct {
	Chain    string
	Handle   uint64
	UserData []byte
	Exprs    []RawExpr
}

func (o object) rule() RawRule {
	r := RawRule{Chain: o.text(unix.NFTA_RULE_CHAIN), Handle: o.number(unix.NFTA_RULE_HANDLE), UserData: netns.Attribute(o, unix.NFTA_RULE_USERDATA)}
	list, _ := mnl.UnmarshalAttributes(netns.Attribute(o, unix.NFTA_RULE_EXPRESSIONS))
	for _, e := range list {
		r.Exprs = append(r.Exprs, RawExpr{object(e.Data).text(unix.NFTA_EXPR_NAME), netns.Attribute(e.Data, unix.NFTA_EXPR_DATA)})
	}
	return r
}

// TableRules is like RawRules for all chains of a table. It starts again if another program changes the rule set meanwhile.
func (c *Conn) TableRules(t Table) ([]RawRule, error) {
	return netns.Retry(func() (rules []RawRule, err error) {
		before, err := c.generation()
		if err != nil {
			return nil, err
		}
		list, err := c.dump(t, unix.NFT_MSG_GETRULE)
		if err != nil {
			return nil, err
		}
		if after, err := c.generation(); err != nil || after != before {
			return nil, cmp.Or(err, error(vnl.ErrDumpInterrupted))
		}
		for _, o := range list {
			rules = append(rules, o.rule())
		}
		return rules, nil
	})
}

// generation returns a number that changes with every transaction.
func (c *Conn) generation() (uint64, error) {
	_ = c.extend() // the request fails too
	got, err := c.sock.Execute(Table{}.message(unix.NFT_MSG_GETGEN, 0, nil))
	if len(got) == 0 {
		return 0, err
	}
	return objectOf(got[0]).number(unix.NFTA_GEN_ID), err
}

// Elements lists the elements of a set.
func (c *Conn) Elements(t Table, set string) ([]nftables.SetElement, error) {
	_ = c.extend() // the request fails too
	return c.lib.GetSetElements(&nftables.Set{Table: &nftables.Table{Name: t.Name, Family: t.Family}, Name: set})
}

// Branch is an element of a verdict map that leads to a chain.
type Branch struct {
	Key   []byte // nil if the element may stand for several keys
	Chain string
}

// Branches lists the elements of a verdict map that lead to chains. A missing map has none.
func (c *Conn) Branches(t Table, set string) (list []Branch, err error) {
	named := func(a *attrs) { a.text(unix.NFTA_SET_NAME, set) } // the same number as NFTA_SET_ELEM_LIST_SET
	var got []mnl.Message
	head, err := c.sock.Execute(t.message(unix.NFT_MSG_GETSET, 0, named))
	if err == nil {
		got, err = c.sock.Execute(t.message(unix.NFT_MSG_GETSETELEM, mnl.Dump, named))
	}
	if err != nil && !errors.Is(err, unix.ENOENT) {
		return nil, fmt.Errorf("list map %s: %w", set, err)
	}
	ranges := slices.ContainsFunc(head, func(m mnl.Message) bool { return objectOf(m).number(unix.NFTA_SET_FLAGS)&unix.NFT_SET_INTERVAL != 0 })
	for _, m := range got {
		for _, b := range BranchesIn(m) {
			if ranges {
				b.Key = nil
			}
			list = append(list, b)
		}
	}
	return list, nil
}

// BranchesIn returns the elements that lead to chains in a message about set elements. It takes the start of a range for a single key.
func BranchesIn(m mnl.Message) (list []Branch) {
	elements, _ := mnl.UnmarshalAttributes(netns.Attribute(objectOf(m), unix.NFTA_SET_ELEM_LIST_ELEMENTS))
	for _, e := range elements {
		verdict := object(netns.Attribute(netns.Attribute(e.Data, unix.NFTA_SET_ELEM_DATA), unix.NFTA_DATA_VERDICT))
		if chain := verdict.text(unix.NFTA_VERDICT_CHAIN); chain != "" {
			list = append(list, Branch{netns.Attribute(netns.Attribute(e.Data, unix.NFTA_SET_ELEM_KEY), unix.NFTA_DATA_VALUE), chain})
		}
	}
	return list
}

// Addrs returns the addresses in the sets that AddAddrSets created. After an error it returns those that it could read.
func (c *Conn) Addrs(t Table, name string) (addrs []netip.Addr, err error) {
	for _, ip := range IPs {
		list, failed := c.Elements(t, name+ip.Suffix)
		err = errors.Join(err, failed)
		for _, e := range list {
			if a, ok := netip.AddrFromSlice(e.Key); ok {
				addrs = append(addrs, a)
			}
		}
	}
	return addrs, err
}

// ChainUses returns the use count of each chain of a table: its own rules, plus the rules and map elements that name it.
func (c *Conn) ChainUses(t Table) (map[string]int, error) {
	list, err := c.dump(t, unix.NFT_MSG_GETCHAIN)
	out := map[string]int{}
	for _, chain := range list {
		if chain.text(unix.NFTA_CHAIN_TABLE) == t.Name { // the kernel sends the chains of all tables of the family
			out[chain.text(unix.NFTA_CHAIN_NAME)] = int(chain.number(unix.NFTA_CHAIN_USE))
		}
	}
	return out, err
}

// Counter is the value of a named counter.
type Counter struct{ Packets, Bytes uint64 }

// Counters returns the named counters of a table.
func Counters(ns *netns.NS, t Table) (map[string]Counter, error) {
	c, err := Open(ns)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.counters(t)
}

func (c *Conn) counters(t Table) (map[string]Counter, error) {
	list, err := c.dump(t, unix.NFT_MSG_GETOBJ)
	out := map[string]Counter{}
	for _, o := range list {
		out[o.text(unix.NFTA_OBJ_NAME)] = object(netns.Attribute(o, unix.NFTA_OBJ_DATA)).counter()
	}
	return out, err
}

// AddrCounters returns the counters that CountBy keeps in the two sets of addresses with this name.
func (c *Conn) AddrCounters(t Table, name string) (map[netip.Addr]Counter, error) {
	out := map[netip.Addr]Counter{}
	for _, ip := range IPs {
		list, err := c.ElementCounters(t, name+ip.Suffix)
		if err != nil {
			return nil, err
		}
		for _, e := range list {
			if a, ok := netip.AddrFromSlice(e.Key); ok {
				out[a] = e.Counter
			}
		}
	}
	return out, nil
}

// CountedElement is an element that CountBy has added.
type CountedElement struct {
	Key []byte
	Counter
	Expires time.Duration // the rest of its timeout, if it has one
}

// ElementCounters lists the elements that CountBy keeps in a set.
func (c *Conn) ElementCounters(t Table, set string) (list []CountedElement, err error) {
	got, err := c.sock.Execute(t.message(unix.NFT_MSG_GETSETELEM, mnl.Dump, func(a *attrs) { a.text(unix.NFTA_SET_ELEM_LIST_SET, set) }))
	if err != nil {
		return nil, fmt.Errorf("list set %s: %w", set, err)
	}
	for _, m := range got {
		elements, _ := mnl.UnmarshalAttributes(netns.Attribute(objectOf(m), unix.NFTA_SET_ELEM_LIST_ELEMENTS))
		for _, e := range elements {
			list = append(list, CountedElement{
				Key:     netns.Attribute(netns.Attribute(e.Data, unix.NFTA_SET_ELEM_KEY), unix.NFTA_DATA_VALUE),
				Counter: object(netns.Attribute(netns.Attribute(e.Data, unix.NFTA_SET_ELEM_EXPR), unix.NFTA_EXPR_DATA)).counter(),
				Expires: time.Duration(object(e.Data).number(unix.NFTA_SET_ELEM_EXPIRATION)) * time.Millisecond,
			})
		}
	}
	return list, nil
}

// Contains reports whether a set has an element. A missing set has none.
func (c *Conn) Contains(t Table, set string, key []byte) (bool, error) {
	_, err := c.sock.Execute(t.message(unix.NFT_MSG_GETSETELEM, 0, func(a *attrs) {
		a.text(unix.NFTA_SET_ELEM_LIST_SET, set)
		a.nest(unix.NFTA_SET_ELEM_LIST_ELEMENTS, func() {
			a.nest(unix.NFTA_LIST_ELEM, func() { a.element(Element{Key: key}) })
		})
	}))
	if err != nil && !errors.Is(err, unix.ENOENT) {
		return false, fmt.Errorf("look into set %s: %w", set, err)
	}
	return err == nil, nil
}

func (c *Conn) sets(t Table) (names []string, err error) {
	list, err := c.dump(t, unix.NFT_MSG_GETSET)
	for _, set := range list {
		names = append(names, set.text(unix.NFTA_SET_NAME))
	}
	return names, err
}

// Contents lists the objects of a table, without its rules and elements.
type Contents struct {
	Exists   bool
	Sets     []string
	Counters map[string]Counter
	Chains   map[string]int // see ChainUses
}

// Inspect returns the contents of a table. A missing table is not an error.
func Inspect(ns *netns.NS, t Table) (seen Contents, err error) {
	c, err := Open(ns)
	if err != nil {
		return seen, err
	}
	defer c.Close()
	if seen.Exists, err = c.Exists(t); !seen.Exists {
		return seen, err
	}
	if seen.Sets, err = c.sets(t); err != nil {
		return seen, err
	}
	if seen.Counters, err = c.counters(t); err != nil {
		return seen, err
	}
	seen.Chains, err = c.ChainUses(t)
	return seen, err
}

// Intact reports whether the batch's table exists, is no copy, and has as many sets and as many rules in each chain as the batch adds.
func Intact(ns *netns.NS, b *Batch) (bool, error) {
	c, err := Open(ns)
	if err != nil {
		return false, err
	}
	defer c.Close()
	if exists, err := c.Exists(b.Table); !exists {
		return false, err
	}
	sets, err := c.sets(b.Table)
	if err != nil {
		return false, err
	}
	rules, err := c.dump(b.Table, unix.NFT_MSG_GETRULE)
	copied := slices.ContainsFunc(rules, func(r object) bool { return !Original(netns.Attribute(r, unix.NFTA_RULE_USERDATA)) })
	return err == nil && !copied && len(sets) == len(b.objects(unix.NFT_MSG_NEWSET)) && maps.Equal(byChain(rules), byChain(b.objects(unix.NFT_MSG_NEWRULE))), err
}

// byChain counts the rules of each chain.
func byChain(rules []object) map[string]int {
	counts := map[string]int{}
	for _, r := range rules {
		counts[r.text(unix.NFTA_RULE_CHAIN)]++
	}
	return counts
}

// Remove deletes a table if it exists. Otherwise it starts no transaction, which every listener would be notified of.
func Remove(ns *netns.NS, t Table) error {
	c, err := Open(ns)
	if err != nil {
		return err
	}
	defer c.Close()
	if exists, err := c.Exists(t); !exists {
		return err
	}
	b := t.Batch()
	b.DelTable()
	return c.Commit(b)
}

// object holds the attributes of a chain, set, rule or counter.
type object []byte

// objectOf returns the attributes of a message.
func objectOf(m mnl.Message) object { return m.Data[min(4, len(m.Data)):] }

func (o object) text(kind uint16) string { return unix.ByteSliceToString(netns.Attribute(o, kind)) }

// number decodes a big-endian attribute of any size.
func (o object) number(kind uint16) (n uint64) {
	for _, b := range netns.Attribute(o, kind) {
		n = n<<8 | uint64(b)
	}
	return n
}

func (o object) counter() Counter {
	return Counter{Packets: o.number(unix.NFTA_COUNTER_PACKETS), Bytes: o.number(unix.NFTA_COUNTER_BYTES)}
}

// dump lists the objects of one kind in a table.
func (c *Conn) dump(t Table, kind int) (list []object, err error) {
	got, err := c.sock.Execute(t.message(kind, mnl.Dump, nil))
	if err != nil {
		return nil, fmt.Errorf("list the contents of table %s: %w", t.Name, err)
	}
	for _, m := range got {
		if len(m.Data) >= 4 {
			list = append(list, m.Data[4:])
		}
	}
	return list, nil
}
