package clients

import (
	"cmp"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"weave.example/weave/peer"
	"weave.example/weave/peer/gossip"
)

// maxItem limits an encoded item, in bytes. It leaves room for the fields of later releases.
const maxItem = 4 << 10

// key identifies an item: a client's record, or its visit.
type key struct {
	id    string
	visit bool
}

// String returns the key under which the item is stored.
func (k key) String() string {
	if k.visit {
		return k.id + "/visit"
	}
	return k.id
}

// item is a record or a visit. It is immutable.
type item struct {
	key
	data string // the encoded WireItem

	client   Client
	revision uint64
	removed  time.Time
	session  Visit
}

type entry = gossip.Entry[key, *item]

// newer reports whether i supersedes an item with the same key.
func (i *item) newer(than *item) bool {
	flag := func(set bool) int {
		if set {
			return 1
		}
		return 0
	}
	return cmp.Or(
		i.session.Compare(than.session.Claim), cmp.Compare(i.session.Update, than.session.Update),
		flag(!i.removed.IsZero())-flag(!than.removed.IsZero()), cmp.Compare(i.revision, than.revision),
		flag(i.client.Disabled)-flag(than.client.Disabled), strings.Compare(i.data, than.data),
	) > 0
}

// change returns the next revision of a record. It keeps the fields that this release does not know.
func (i *item) change(edit func(*WireClient)) *item {
	var w WireItem
	_ = proto.Unmarshal([]byte(i.data), &w) // it was parsed before
	w.Client.Revision++
	edit(w.Client)
	next, err := parse(gossip.MarshalProto(&w))
	if err != nil { // another host has filled the record to its limit
		_ = proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(gossip.MarshalProto(&w), &w)
		next, _ = parse(gossip.MarshalProto(&w))
	}
	return next
}

func newRecord(c Client) (*item, error) {
	w := &WireClient{
		Revision: 1, Name: c.Name, Key: c.Key[:], Addresses: texts(c.Addrs), Routes: texts(c.Routes), Resolver: c.Resolver.String(), Exit: c.Exit,
		Salt: c.Salt[:], Created: millis(c.Created), Expires: millis(c.Expires),
	}
	w.setNetworks(&c)
	return parse(gossip.MarshalProto(&WireItem{Id: c.ID, Client: w}))
}

func newVisit(id string, v Visit) (*item, error) {
	w := &WireVisit{
		Era: v.Era, Stamp: v.Stamp[:], Turn: v.Turn, Host: v.Host[:], Update: v.Update, Endpoint: v.Endpoint.String(),
		Handshake: millis(v.Handshake), Received: v.Received, Sent: v.Sent,
	}
	if m := v.Moves; m.Previous.IsValid() {
		w.Previous, w.Changed, w.Returns = m.Previous.String(), millis(m.Changed), m.Returns
	}
	for _, s := range v.Seats {
		w.Seats = append(w.Seats, &WireSeat{Network: s.Network, Addresses: texts(s.Addrs)})
	}
	return parse(gossip.MarshalProto(&WireItem{Id: id, Visit: w}))
}

// parse decodes and validates a WireItem.
func parse(data []byte) (*item, error) {
	var w WireItem
	err := proto.Unmarshal(data, &w)
	if err != nil || len(data) > maxItem || !idText.MatchString(w.Id) || (w.Client == nil) == (w.Visit == nil) {
		return nil, fmt.Errorf("%w: item of client %.64q", gossip.ErrMessage, w.Id)
	}
	i := &item{key: key{w.Id, w.Visit != nil}, data: string(data), revision: w.Client.GetRevision(), removed: instant(w.Client.GetRemoved())}
	if i.visit {
		i.session, err = w.Visit.visit()
	} else {
		i.client, err = w.Client.client(w.Id)
	}
	if err != nil {
		return nil, err
	}
	return i, nil
}

func (w *WireClient) client(id string) (Client, error) {
	c := Client{
		ID: id, Name: w.Name, Addrs: prefixes(w.Addresses), Routes: prefixes(w.Routes), Exit: w.Exit, Secret: peer.SecretID(w.Secret),
		Created: instant(w.Created), Expires: instant(w.Expires), Disabled: w.Disabled, Era: w.Era,
	}
	if len(w.Key) != len(c.Key) || len(w.Salt) != len(c.Salt) {
		return c, fmt.Errorf("%w: key or salt of client %s", gossip.ErrMessage, id)
	}
	c.Key, c.Salt = [32]byte(w.Key), [16]byte(w.Salt)
	c.Resolver, _ = netip.ParseAddr(w.Resolver) // check rejects the zero values
	c.Creator, _ = gossip.ReadName(w.Creator)
	if w.Apart != nil {
		c.Secret = peer.SecretID(w.Apart.Secret)
		c.Creator, _ = gossip.ReadName(w.Apart.Creator)
	}
	for _, g := range w.Networks {
		c.Networks = append(c.Networks, Grant{Name: g.Name, Subnets: prefixes(g.Subnets)})
	}
	if c.Apart() != (w.Apart != nil) {
		return c, fmt.Errorf("%w: networks of client %s", gossip.ErrMessage, id)
	}
	return c, c.check()
}

func (w *WireVisit) visit() (v Visit, err error) {
	v = Visit{Era: w.Era, Turn: w.Turn, Update: w.Update, Handshake: instant(w.Handshake), Received: w.Received, Sent: w.Sent}
	if v.Endpoint, err = netip.ParseAddrPort(w.Endpoint); err != nil || len(w.Stamp) != len(v.Stamp) {
		return v, fmt.Errorf("%w: endpoint or timestamp of a visit", gossip.ErrMessage)
	}
	for _, s := range w.Seats {
		seat := Seat{Network: s.Network, Addrs: prefixes(s.Addresses)}
		if v.Seats = append(v.Seats, seat); len(v.Seats) > MaxNetworks || len(seat.Network) > maxNetworkID || !dualStack(seat.Addrs) {
			return v, fmt.Errorf("%w: seats of a visit", gossip.ErrMessage)
		}
	}
	if previous, err := netip.ParseAddrPort(w.Previous); err == nil {
		v.Moves = Moves{Previous: previous, Changed: instant(w.Changed), Returns: w.Returns}
	}
	v.Stamp = [12]byte(w.Stamp)
	v.Host, err = gossip.ReadName(w.Host)
	return v, err
}

func writeEntry(e entry) []byte {
	return gossip.MarshalProto(&WireEntry{Version: e.Version, Removed: e.Removed, Item: []byte(e.Value.data)})
}

func readEntry(data []byte) (entry, error) {
	var w WireEntry
	if err := proto.Unmarshal(data, &w); err != nil {
		return entry{}, fmt.Errorf("%w: %w", gossip.ErrMessage, err)
	}
	i, err := parse(w.Item)
	if err != nil {
		return entry{}, err
	}
	return entry{Key: i.key, Value: i, Version: w.Version, Removed: w.Removed}, nil
}

func texts(list []netip.Prefix) (out []string) {
	for _, p := range list {
		out = append(out, p.String())
	}
	return out
}

// prefixes is the inverse of texts. A malformed text becomes the invalid prefix.
func prefixes(list []string) (out []netip.Prefix) {
	for _, text := range list {
		p, _ := netip.ParsePrefix(text)
		out = append(out, p)
	}
	return out
}

func millis(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}

// instant is the inverse of millis. It limits the time to the years that JSON can carry.
func instant(ms int64) time.Time {
	const year9000 = 221_845_392_000_000
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(min(max(ms, 1), year9000))
}
