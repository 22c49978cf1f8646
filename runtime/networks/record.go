package networks

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"weave.example/weave/peer/gossip"
	"weave.example/weave/runtime"
)

// Limits of a network.
const (
	MaxName  = 128
	MaxPairs = 64       // number of options, and of labels
	MaxBytes = 16 << 10 // size of options and labels together

	maxRevision = 1 << 62
)

// format is the first byte of saved records.
const format = 1

var (
	idText   = regexp.MustCompile(`^[0-9a-f]{64}$`)
	nameText = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]*$`)
)

// record is the latest known revision of a network. It is immutable.
type record struct {
	Network
	revision uint64
	removed  time.Time // zero if not removed
	remover  string
	data     string // the encoded WireNetwork, including fields of later releases
}

// newer reports whether r replaces another record of the same network.
func (r *record) newer(than *record) bool {
	if r.Removed != than.Removed {
		return r.Removed
	}
	return cmp.Or(cmp.Compare(r.revision, than.revision), cmp.Compare(r.data, than.data)) > 0
}

// older orders networks by age. Of two conflicting networks, the older one wins.
func older(a, b *record) int {
	return cmp.Or(a.Created.Compare(b.Created), cmp.Compare(a.ID, b.ID))
}

// decode returns the record as a new message.
func (r *record) decode() *WireNetwork {
	w := &WireNetwork{}
	if err := proto.Unmarshal([]byte(r.data), w); err != nil {
		panic(fmt.Sprintf("networks: own record cannot be read: %v", err))
	}
	return w
}

// change returns the next revision of the record, modified by how.
func (r *record) change(how func(*WireNetwork)) *record {
	w := r.decode()
	w.Revision = min(w.Revision+1, maxRevision)
	how(w)
	next, err := w.record()
	if err != nil {
		panic(fmt.Sprintf("networks: own change makes a bad record: %v", err))
	}
	return next
}

func (n *Network) wire() *WireNetwork {
	w := &WireNetwork{
		Id: n.ID, Name: n.Name, Engine: n.Engine, Shared: n.Shared, Segment: uint32(n.Segment), Subnet: n.Subnet.String(),
		Internal: n.Internal, Options: n.Options, Labels: n.Labels, Created: n.Created.UnixMilli(), Host: n.Host, Creator: n.Creator[:],
		Reserved: map[string]string{},
	}
	for name, a := range n.Reserved {
		w.Reserved[name] = a.String()
	}
	if n.Range.IsValid() {
		w.Range = n.Range.String()
	}
	if n.Gateway.IsValid() {
		w.Gateway = n.Gateway.String()
	}
	if n.Subnet6.IsValid() {
		w.Subnet6 = n.Subnet6.String()
	}
	if n.Range6.IsValid() {
		w.Range6 = n.Range6.String()
	}
	if n.Gateway6.IsValid() {
		w.Gateway6 = n.Gateway6.String()
	}
	return w
}

// record converts and validates a record.
func (w *WireNetwork) record() (*record, error) {
	r := &record{
		Network: Network{
			ID: w.Id, Name: w.Name, Engine: w.Engine, Shared: w.Shared, Segment: uint16(min(w.Segment, LastSegment+1)),
			Internal: w.Internal, Options: w.Options, Labels: w.Labels, Created: time.UnixMilli(w.Created), Host: w.Host,
			Wishes: w.Wishes, Dismissed: w.Dismissed, Removed: w.Removed != 0,
		},
		revision: w.Revision, remover: w.Remover, data: string(gossip.MarshalProto(w)),
	}
	if w.Removed != 0 {
		r.removed = time.UnixMilli(w.Removed)
	}
	var err error
	if r.Creator, err = gossip.ReadName(w.Creator); err != nil {
		return nil, err
	}
	prefix := func(text string) (p netip.Prefix) {
		if text != "" && err == nil {
			p, err = netip.ParsePrefix(text)
		}
		return p
	}
	address := func(text string) (a netip.Addr) {
		if text != "" && err == nil {
			a, err = netip.ParseAddr(text)
		}
		return a
	}
	r.Subnet, r.Range, r.Gateway = prefix(w.Subnet), prefix(w.Range), address(w.Gateway)
	r.Subnet6, r.Range6, r.Gateway6 = prefix(w.Subnet6), prefix(w.Range6), address(w.Gateway6)
	for name, text := range w.Reserved {
		if r.Reserved == nil {
			r.Reserved = map[string]netip.Addr{}
		}
		r.Reserved[name], _ = netip.ParseAddr(text) // check refuses an invalid one
	}
	if err == nil {
		err = r.check()
	}
	if err == nil && (!idText.MatchString(r.ID) || r.revision > maxRevision || r.Shared != (r.Segment == 0) || r.Segment > LastSegment) {
		err = errors.New("invalid id, revision or segment")
	}
	if err != nil {
		return nil, fmt.Errorf("%w: network %.64q: %w", gossip.ErrMessage, w.Id, err)
	}
	return r, nil
}

// check validates a network. Its errors are for users.
func (n *Network) check() error {
	switch {
	case !IsName(n.Name):
		return fmt.Errorf("the name %.140q should be 1 to %d letters, digits, dots, hyphens and underscores, beginning with a letter or digit", n.Name, MaxName)
	case len(n.Engine) > MaxName || len(n.Host) > 256 || !utf8.ValidString(n.Engine+n.Host):
		return errors.New("the names of the engine and the host are too long, or not valid text")
	case !n.Subnet.Addr().Is4() || n.Subnet != n.Subnet.Masked() || n.Subnet.Bits() < 8 || n.Subnet.Bits() > 30:
		return fmt.Errorf("the subnet %v should be IPv4, with 8 to 30 prefix bits and no host bits, such as 10.48.0.0/20", n.Subnet)
	case n.Subnet6.IsValid() && (!n.Subnet6.Addr().Is6() || n.Subnet6.Addr().Is4In6() || n.Subnet6 != n.Subnet6.Masked() || n.Subnet6.Bits() < 8 || n.Subnet6.Bits() > 126):
		return fmt.Errorf("the IPv6 subnet %v should have 8 to 126 prefix bits and no host bits, such as fd12:3456:789a::/64", n.Subnet6)
	case n.Range.IsValid() && (n.Range != n.Range.Masked() || !within(n.Range, n.Subnet)):
		return fmt.Errorf("the address range %v should be part of the subnet %v", n.Range, n.Subnet)
	case n.Gateway.IsValid() && !n.Subnet.Contains(n.Gateway):
		return fmt.Errorf("the gateway %v should be in the subnet %v", n.Gateway, n.Subnet)
	case n.Range6.IsValid() && (n.Range6 != n.Range6.Masked() || !within(n.Range6, n.Subnet6)):
		return fmt.Errorf("the address range %v should be part of the subnet %v", n.Range6, n.Subnet6)
	case n.Gateway6.IsValid() && !n.Subnet6.Contains(n.Gateway6):
		return fmt.Errorf("the gateway %v should be in the subnet %v", n.Gateway6, n.Subnet6)
	}
	size := 0
	for name, a := range n.Reserved {
		if size += len(name) + 16; !utf8.ValidString(name) || !n.Subnet.Contains(a) && !n.Subnet6.Contains(a) {
			return fmt.Errorf("the reserved address %.64q, %v, should be in a subnet of the network", name, a)
		}
	}
	for _, pairs := range []map[string]string{n.Options, n.Labels} {
		for k, v := range pairs {
			if size += len(k) + len(v); !utf8.ValidString(k + v) {
				return fmt.Errorf("the option or label %q is not valid text", k)
			}
		}
		if len(pairs) > MaxPairs {
			size = MaxBytes + 1
		}
	}
	if size > MaxBytes {
		return fmt.Errorf("there should be at most %d options, as many labels, and %d bytes of both", MaxPairs, MaxBytes)
	}
	return nil
}

func within(p, whole netip.Prefix) bool { return p.Bits() >= whole.Bits() && whole.Contains(p.Addr()) }

// save encodes the record for the state file.
func (r *record) save() []byte { return append([]byte{format}, r.data...) }

// ErrFormat reports a record that a later release saved.
var ErrFormat = errors.New("this network was saved by a later release of weave")

func restore(value []byte) (*record, error) {
	if len(value) == 0 || value[0] != format {
		return nil, ErrFormat
	}
	var w WireNetwork
	if err := proto.Unmarshal(value[1:], &w); err != nil {
		return nil, err
	}
	return w.record()
}

// same reports whether two networks are equivalent for containers. All hosts must agree on it, and the protocol leaves out Range6
// and Gateway6.
func (n *Network) same(o *Network) bool {
	return n.Name == o.Name && n.Shared == o.Shared && n.Internal == o.Internal && n.Subnet == o.Subnet && n.Subnet6 == o.Subnet6 &&
		n.Range == o.Range && n.Gateway == o.Gateway && maps.Equal(n.Options, o.Options)
}

// succeeds reports whether n takes the place of a removed network, whose record has lost its options.
func (n *Network) succeeds(o *Network) bool {
	return o.Removed && n.Name == o.Name && n.Shared == o.Shared && n.Internal == o.Internal && n.Subnet == o.Subnet && n.Subnet6 == o.Subnet6
}

// differs lists the properties of n that do not match the request. It returns "" if all match.
func (n *Network) differs(wanted *Network, ipv6 bool) string {
	var out []string
	note := func(different bool, what string, has any) {
		if v, ok := has.(interface{ IsValid() bool }); ok && !v.IsValid() {
			what, has = "no", strings.TrimPrefix(what, "the ")
		}
		if different {
			out = append(out, fmt.Sprintf("%s %v", what, has))
		}
	}
	note(!satisfies(n.Subnet, wanted.Subnet), "the subnet", n.Subnet)
	note(!satisfies(n.Subnet6, wanted.Subnet6) || ipv6 && !n.Subnet6.IsValid(), "the IPv6 subnet", n.Subnet6)
	note(wanted.Range6.IsValid() && n.Range6.IsValid() && wanted.Range6 != n.Range6, "the address range", n.Range6)
	note(wanted.Range.IsValid() && wanted.Range != n.Range, "the address range", n.Range)
	note(wanted.Gateway.IsValid() && wanted.Gateway != n.Gateway, "the gateway", n.Gateway)
	note(wanted.Shared != n.Shared, "shared", n.Shared)
	note(wanted.Internal != n.Internal, "internal", n.Internal)
	note(len(wanted.Reserved) > 0 && len(n.Reserved) > 0 && !maps.Equal(wanted.Reserved, n.Reserved), "the reserved addresses", n.Reserved)
	for k, v := range wanted.Options {
		note(n.Options[k] != v && !runtime.OptionMayDiffer(k), "the option "+k, fmt.Sprintf("%q", n.Options[k]))
	}
	slices.Sort(out)
	return strings.Join(out, ", ")
}

// isOpen reports whether a request leaves the choice of a subnet to the core.
func isOpen(wanted netip.Prefix) bool { return !wanted.IsValid() || wanted.Addr().IsUnspecified() }

// satisfies reports whether a subnet is the wanted one, or has the wanted size. Any subnet satisfies an invalid prefix.
func satisfies(has, wanted netip.Prefix) bool {
	return !wanted.IsValid() || has == wanted || isOpen(wanted) && has.Bits() == wanted.Bits()
}

func writeEntry(e entry) []byte {
	w := &WireEntry{Version: e.Version, Removed: e.Removed, Id: e.Key.id, Containers: uint32(e.Value.containers)}
	switch {
	case e.Key.use:
		w.Locals = writeLocals(e.Value.locals)
		w.Occupants = writeOccupants(e.Value.occupants)
	case e.Removed:
		w.Network = &WireNetwork{} // distinguishes it from a use
	default:
		w.Network = e.Value.decode()
	}
	return gossip.MarshalProto(w)
}

// readEntry decodes and validates a log entry from another peer.
func readEntry(data []byte) (entry, error) {
	var w WireEntry
	err := proto.Unmarshal(data, &w)
	e := entry{Key: key{w.Id, w.Network == nil}, Value: &item{containers: int(w.Containers)}, Version: w.Version, Removed: w.Removed}
	if err == nil && !e.Key.use && !w.Removed {
		e.Value.record, err = w.Network.record()
	}
	valid := idText.MatchString(w.Id)
	switch e.Key {
	case localsKey:
		e.Value.locals, valid = readLocals(w.Locals)
	case occupantsKey:
		e.Value.occupants, valid = readOccupants(w.Occupants)
	}
	if err == nil && (!valid || e.Value.record != nil && e.Value.ID != w.Id || e.Key.use && w.Containers == 0 != w.Removed) {
		err = fmt.Errorf("%w: entry of network %.64q", gossip.ErrMessage, w.Id)
	}
	return e, err
}
