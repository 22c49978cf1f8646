package addresses

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/networks"
)

const (
	// strayTimeout is how long Occupy waits for strays. A record whose host has left takes up to six seconds to be announced again.
	strayTimeout = 10 * time.Second
	strayPoll    = 20 * time.Millisecond
)

// Frames learns from each view which hosts get the frames of a segment; see dataplane.SessionLoop.
type Frames interface {
	Agree(agreed map[peer.Name][]uint16, disputed []uint16)
}

// AddOccupants adds a source of this host's occupants. Wake must be called after each change of its list. AddOccupants must be called
// before Run.
func (l *Catalogue) AddOccupants(list func() []networks.Occupant) {
	l.sources = append(l.sources, list)
}

// wired returns the occupants of all sources.
func (l *Catalogue) wired() (all []networks.Occupant) {
	for _, list := range l.sources {
		all = append(all, list()...)
	}
	return all
}

// pollOccupants returns this host's occupants. It reads those that are coming first, so that none is missed on its way to a source.
func (l *Catalogue) pollOccupants() networks.Occupy {
	var all []networks.Occupant
	l.mu.Lock()
	for o := range l.coming {
		all = append(all, *o)
	}
	l.mu.Unlock()
	return networks.Occupy{List: append(all, l.wired()...)}
}

// Occupy announces an interface that is about to be created, and waits until its segment has no strays. It returns the segment, which may
// have changed since the caller read it. The caller must call done once a source lists the occupant, or never will.
func (l *Catalogue) Occupy(ctx context.Context, o networks.Occupant) (segment uint16, done func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, strayTimeout)
	defer cancel()
	coming := new(networks.Occupant)
	done = func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.coming, coming)
		l.Wake()
	}
	wait.Until(ctx, strayPoll, func() bool {
		if n := l.Get(o.Network); n != nil {
			o.Segment = n.Segment
		}
		l.mu.Lock()
		*coming = o
		l.coming[coming] = true
		l.mu.Unlock()
		l.Wake()
		err = l.Contested(o.Segment)
		if err != nil && slices.Contains(l.wired(), o) { // one more interface changes nothing
			err = nil
		}
		return err == nil
	})
	if err != nil {
		done()
		return 0, nil, err
	}
	return o.Segment, done, nil
}

// Contested returns an error if a new interface in a segment could receive the frames of another network. The data plane drops those of
// other hosts' strays, but the kernel path carries whatever its other end sends.
func (l *Catalogue) Contested(segment uint16) error {
	v := l.View()
	for _, s := range v.Strays {
		_, carried := l.mesh.Carried()[s.Host]
		if s.Segment != segment || s.Host != l.self && !carried {
			continue
		}
		hosts := l.mesh.View.Load()
		host := nickname(hosts, s.Host)
		remedy := "try again, or stop its containers there"
		if hosts.Peer(s.Host) == nil {
			remedy = fmt.Sprintf("launch weave there, or run 'weave remove %s' if that host is gone", host)
		}
		return &api.Error{Kind: api.KindUnavailable, Text: fmt.Sprintf("the network %s would share its Ethernet with the network %s, which still has the same number on %s; %s",
			v.Networks.NameAt(segment, netip.Addr{}), cmp.Or(s.Name, "(unknown)"), host, remedy)}
	}
	return nil
}

// describeStrays reports the hosts whose daemons have missed the renumbering of a network.
func (l *Catalogue) describeStrays(d *api.Description) {
	hosts := l.mesh.View.Load()
	var texts []string
	for _, s := range l.View().Strays {
		if _, carried := l.mesh.Carried()[s.Host]; carried && s.Name != "" && hosts.Peer(s.Host) == nil {
			texts = append(texts, fmt.Sprintf("the containers of the network %s on %s are cut off, because that network got another number while "+
				"weave was not running there; launch weave on that host", s.Name, nickname(hosts, s.Host)))
		}
	}
	slices.Sort(texts)
	d.AddProblems(api.ProblemInterface, slices.Compact(texts)...)
}

// nickname returns the nickname of a host that may be unreachable, or else its name.
func nickname(v *peer.View, host peer.Name) string {
	if p := v.Peer(host); p != nil {
		return p.Nickname
	}
	if i := slices.IndexFunc(v.Absent, func(c peer.Contact) bool { return c.Name == host }); i >= 0 {
		return cmp.Or(v.Absent[i].Nickname, host.String())
	}
	return host.String()
}
