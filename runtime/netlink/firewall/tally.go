package firewall

import (
	"encoding/binary"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/nft"
	"weave.example/weave/stack/tally"
)

// A tallySet is a pair of dynamic sets, one for each IP version, whose elements are entries of package tally. A key is the start of the
// list: client, server, protocol, server's port, client's port.
type tallySet struct {
	name           string
	kind           tally.Kind
	parts          int           // of a key
	packets, bytes bool          // which of an element's counters are reported
	keep           int           // idle elements are deleted while the set has more than so many
	timeout        time.Duration // since an element's last update; 0: none
}

// tallyKey loads the addresses, the protocol and the server's port.
func (f *family) tallyKey(back bool) nft.Expr {
	if back {
		return nft.Seq(f.ends(back), nft.Transport(0, 2, f.keySport()))
	}
	return nft.Seq(f.ends(back), nft.Transport(2, 2, f.keySport()))
}

// missedSet counts each client's packets that got no element. Every table with a tally has one, and the set of budgets.
var missedSet = tallySet{name: "missed", kind: tally.Missed, parts: 1, packets: true}

// budgetKind names the sets that limit each client's new elements.
const budgetKind = "budget"

// maxSwept is the number of elements that one reading deletes from a set. Their message fits into any socket's buffer.
const maxSwept = 2048

func (s tallySet) spec(f *family) nft.Set {
	types := []uint32{f.Type, f.Type, nft.TypeProto, nft.TypePort, nft.TypePort}
	set := nft.Set{Name: f.set(s.name), KeyType: nft.Concat(types[:s.parts]...), Flags: unix.NFT_SET_EVAL, Size: tally.Size, Timeout: s.timeout}
	for _, size := range []uint32{f.Size, f.Size, 4, 4, 4}[:s.parts] {
		set.KeyLen += size
	}
	if s.timeout > 0 {
		set.Flags |= unix.NFT_SET_TIMEOUT
	}
	return set
}

// addTally adds the sets of a table's tally, and its budgets.
func addTally(b *nft.Batch, sets []tallySet) {
	for _, f := range families {
		for _, s := range sets {
			b.AddSet(s.spec(f))
		}
		b.AddSet(tallySet{name: budgetKind, parts: 1, timeout: tally.Burst / tally.Rate * time.Second}.spec(f))
	}
}

// bare returns the sets for the protocols without ports. Their key ends with the protocol.
func (s tallySet) bare() tallySet {
	s.name += "bare"
	s.parts = 3
	return s
}

// create returns the rules that count a packet in an element, as tally.Table.Create does. key matches the packet and loads its key. The
// rules end with counted or with missed.
func (s tallySet) create(f *family, key, counted, missed nft.Expr) []nft.Expr {
	miss := nft.Seq(nft.CountBy(f.set(missedSet.name)), missed)
	return []nft.Expr{
		nft.Seq(key, nft.NotInSet(f.set(s.name), nft.R0), nft.OverLimitBy(f.set(budgetKind), tally.Rate, tally.Burst), miss),
		nft.Seq(key, nft.CountBy(f.set(s.name)), counted),
		nft.Seq(key, miss), // the set is full
	}
}

// key decodes an element's key.
func (s tallySet) key(f *family, b []byte) tally.Key {
	k, n := tally.Key{Kind: s.kind}, f.Size
	k.From, _ = netip.AddrFromSlice(b[:n])
	if s.parts >= 3 {
		k.To, _ = netip.AddrFromSlice(b[n : 2*n])
		k.Proto = b[2*n]
	}
	if s.parts >= 4 {
		k.Port = binary.BigEndian.Uint16(b[2*n+4:])
	}
	if s.parts == 5 {
		k.FromPort = binary.BigEndian.Uint16(b[2*n+8:])
	}
	return k
}

// tallyReader holds the counters of a table's elements as they were last read, by set and key.
type tallyReader map[string]map[string]nft.Counter

// read returns what the elements of a table's sets have counted since the last call. It deletes idle elements by commit.
func (r tallyReader) read(conn *nft.Conn, t nft.Table, sets []tallySet, commit func(*nft.Batch) error) (list []tally.Count, err error) {
	for _, s := range sets {
		for _, f := range families {
			spec := s.spec(f)
			elements, err := conn.ElementCounters(t, spec.Name)
			if err != nil {
				return list, err
			}
			var idle []nft.Element
			now := make(map[string]nft.Counter, len(elements))
			for _, e := range elements {
				if _, twice := now[string(e.Key)]; twice || len(e.Key) != int(spec.KeyLen) { // the listing of a growing set repeats elements
					continue
				}
				now[string(e.Key)] = e.Counter
				if was := r[spec.Name][string(e.Key)]; was != e.Counter {
					list = append(list, s.count(f, e, was))
				} else if len(elements) > s.keep && len(idle) < maxSwept {
					idle = append(idle, nft.Element{Key: e.Key})
				}
			}
			b := t.Batch()
			if b.DelElements(spec.Name, idle...); len(idle) > 0 && commit(b) == nil { // the next reading tries again
				for _, e := range idle {
					delete(now, string(e.Key))
				}
			}
			r[spec.Name] = now
		}
	}
	return list, nil
}

// count returns what an element has counted since its counter had the value was.
func (s tallySet) count(f *family, e nft.CountedElement, was nft.Counter) tally.Count {
	if e.Packets < was.Packets || e.Bytes < was.Bytes { // it is a new element with the same key
		was = nft.Counter{}
	}
	c := tally.Count{Key: s.key(f, e.Key), Idle: max(s.timeout-e.Expires, 0)}
	if s.packets {
		c.Events = e.Packets - was.Packets
	}
	if s.bytes {
		c.Bytes = e.Bytes - was.Bytes
	}
	return c
}
