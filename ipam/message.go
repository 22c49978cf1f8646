package ipam

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"google.golang.org/protobuf/proto"

	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/peer"
)

// maxOwnerID is the maximum length of an owner ID in bytes. A container ID has 64.
const maxOwnerID = 512

var errMessage = errors.New("malformed message")

func nameOf(b []byte) (peer.Name, error) {
	if len(b) != peer.NameLen {
		return peer.Name{}, fmt.Errorf("%w: a name of %d bytes", errMessage, len(b))
	}
	n := peer.Name(b)
	if n.IsZero() || n[0]&1 != 0 {
		return peer.Name{}, fmt.Errorf("%w: name %s", errMessage, n)
	}
	return n, nil
}

func namesOf(in [][]byte) ([]peer.Name, error) {
	var out []peer.Name
	for _, b := range in {
		n, err := nameOf(b)
		if err != nil {
			return nil, err
		}
		out = append(out, n)
	}
	return out, nil
}

func prefixOf(start, bits uint32) (netip.Prefix, error) {
	if bits > 32 {
		return netip.Prefix{}, fmt.Errorf("%w: a prefix of %d bits", errMessage, bits)
	}
	p := netip.PrefixFrom(toAddr(start), int(bits))
	if p != p.Masked() {
		return netip.Prefix{}, fmt.Errorf("%w: bits after the prefix of %s", errMessage, p)
	}
	return p, nil
}

// wire encodes a delta, with the members' nicknames from nicks.
func (d Delta) wire(nicks map[peer.Name]string) *WireDelta {
	w := &WireDelta{Settled: d.Settled}
	for _, s := range d.Genesis.Seeds {
		w.Seeds = append(w.Seeds, s[:])
	}
	indexes := map[Member]uint32{}
	index := func(m Member) uint32 { // adds m to the delta's members if it is new
		if _, there := indexes[m]; !there {
			indexes[m] = uint32(len(w.Names))
			w.Names = append(w.Names, m.Name[:])
			w.Incarnations = append(w.Incarnations, m.Incarnation)
			w.Nicknames = append(w.Nicknames, nicks[m.Name])
		}
		return indexes[m]
	}
	for _, e := range d.Entries {
		w.Start = append(w.Start, e.Start)
		w.Last = append(w.Last, e.Last)
		w.Version = append(w.Version, e.Version)
		w.Owner = append(w.Owner, index(e.Owner))
	}
	for gone, successor := range d.Tombs {
		w.Gone = append(w.Gone, index(gone))
		w.Successor = append(w.Successor, index(successor))
	}
	return w
}

// delta decodes a delta and the nicknames in it. The results share only strings with w.
func (w *WireDelta) delta(r netip.Prefix) (Delta, map[peer.Name]string, error) {
	seeds, err := namesOf(w.GetSeeds())
	if err != nil {
		return Delta{}, nil, err
	}
	names, err := namesOf(w.GetNames())
	if err != nil {
		return Delta{}, nil, err
	}
	n := len(w.GetStart())
	if len(w.GetIncarnations()) != len(names) || len(w.GetLast()) != n || len(w.GetVersion()) != n || len(w.GetOwner()) != n ||
		len(w.GetGone()) != len(w.GetSuccessor()) {
		return Delta{}, nil, fmt.Errorf("%w: lists of different lengths", errMessage)
	}
	for _, i := range slices.Concat(w.Owner, w.Gone, w.Successor) {
		if int64(i) >= int64(len(names)) {
			return Delta{}, nil, fmt.Errorf("%w: member %d of %d", errMessage, i, len(names))
		}
	}
	member := func(i uint32) Member { return Member{names[i], w.Incarnations[i]} }
	d := Delta{Genesis: Genesis{Range: r, Seeds: seeds}, Entries: make([]Entry, n), Tombs: map[Member]Member{}, Settled: slices.Clone(w.Settled)}
	for i := range n {
		d.Entries[i] = Entry{w.Start[i], w.Last[i], w.Version[i], member(w.Owner[i])}
	}
	for i, gone := range w.Gone {
		d.Tombs[member(gone)] = member(w.Successor[i])
	}
	nicks := map[peer.Name]string{}
	for i, nick := range w.Nicknames {
		if i < len(names) && nick != "" {
			nicks[names[i]] = spelling.Printable(nick, maxNick, spelling.Marked)
		}
	}
	return d, nicks, nil
}

// maxNick is the maximum length of a nickname in bytes.
const maxNick = 255

// parseMessage decodes a message and returns it with the sender's range.
func parseMessage(data []byte) (*WireMessage, netip.Prefix, error) {
	m := &WireMessage{}
	if err := proto.Unmarshal(data, m); err != nil {
		return nil, netip.Prefix{}, fmt.Errorf("%w: %w", errMessage, err)
	}
	r, err := prefixOf(m.GetRangeStart(), m.GetRangeBits())
	return m, r, err
}

func marshal(m proto.Message) []byte {
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil {
		panic(fmt.Sprintf("ipam: marshal %T: %v", m, err)) // only invalid UTF-8 fails, and all text is validated on input
	}
	return b
}
