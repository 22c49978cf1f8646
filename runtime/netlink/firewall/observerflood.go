package firewall

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/nft"
	"weave.example/weave/stack/tally"
)

// Looking up every packet would slow a flood of short connections by about 5 %. An Observer therefore counts only some of a flood's
// connections, chosen by the client's port, and scales the counts. All other flows stay exact.
const (
	floodRate   = 1000 // connections a second from one client to one service; a flood ends at half of it
	maxFloods   = 4    // each costs all other packets two comparisons
	floodSample = 32   // one of so many connections is counted
)

// sample scales the counts of the floods since the last reading, and marks their clients by a count of the kind Missed. It then chooses the
// floods until the next reading.
func (o *Observer) sample(list []tally.Count, now time.Time) []tally.Count {
	elapsed := now.Sub(o.readAt).Seconds()
	o.readAt = now
	var busy []tally.Count
	for i := range list {
		c, least := &list[i], floodRate*max(elapsed, 0.25) // a short interval shows no rate
		if slices.Contains(o.floods, c.Key) {
			c.Events, c.Bytes, least = c.Events*floodSample, c.Bytes*floodSample, least/2
		}
		if c.Kind == tally.Seen && c.Proto == unix.IPPROTO_TCP && float64(c.Events) >= least {
			busy = append(busy, *c)
		}
	}
	for _, k := range o.floods {
		list = append(list, tally.Count{Kind: tally.Missed, From: k.From})
	}
	slices.SortFunc(busy, func(a, b tally.Count) int { return cmp.Compare(b.Events, a.Events) })
	var floods []tally.Key
	for _, c := range busy[:min(len(busy), maxFloods)] {
		floods = append(floods, c.Key)
	}
	if !slices.Equal(floods, o.floods) {
		b := o.fw.observerTable().Batch()
		if o.writeHooks(b, floods); o.fw.commit(b) == nil { // otherwise the rules stay as they are
			o.floods = floods
		}
	}
	return list
}

// unsampled matches the packets of a flood that are not counted, or with back their replies. It uses only loads, masks and comparisons of
// at most four bytes, which the kernel evaluates without a call.
func unsampled(k tally.Key, back bool) (match nft.Expr) {
	f := familyOf(k.From)
	client, server, clientPort, serverPort := f.Source, f.Dest, uint32(0), uint32(2)
	if back {
		client, server, clientPort, serverPort = server, client, serverPort, clientPort
	}
	is := func(offset uint32, a netip.Addr) (words nft.Expr) {
		for i := uint32(0); i < f.Size; i += 4 {
			words = nft.Seq(words, nft.Network(offset+i, 4, nft.R0), nft.Is(nft.R0, a.AsSlice()[i:i+4]...))
		}
		return words
	}
	mask := make([]byte, 4)
	mask[clientPort+1] = (floodSample - 1) << 1 // Linux prefers even ports
	return nft.Seq(
		nft.Transport(serverPort, 2, nft.R0), nft.Is(nft.R0, nft.U16(k.Port)...), is(client, k.From), is(server, k.To),
		nft.Network(f.innerProto, 1, nft.R0), nft.Is(nft.R0, k.Proto),
		nft.Transport(0, 4, nft.R0), nft.Mask(nft.R0, mask...), nft.IsNot(nft.R0, 0, 0, 0, 0),
	)
}
