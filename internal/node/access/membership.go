package access

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/runtime"
)

// visitLinger is how long the host stays in a network after the last command that needed it.
const visitLinger = 30 * time.Second

// A membership is the host's place in one network. Exposure.lock guards all but its visits.
type membership struct {
	network string // "" for the default network
	pool    pool
	state

	mac    runtime.MAC
	wired  []netip.Prefix // the addresses that the interface may have: join has added them, or the previous run has left them there
	shown  []netip.Prefix // also those that may have yet to be removed from it
	joined bool           // all of the state has passed join in this run
	fault  error          // why the host is not in the network
	retry  time.Time      // the earliest time for another attempt that no user waits for

	served bool // a service leads into the network
	visits visits
}

// state is the desired state of a membership. The state file holds its JSON, so it survives a reboot.
type state struct {
	NetworkID string           // of the separate network that the host was last in
	Segment   uint16           // 0 also while the host is outside a separate network; Places then has the addresses to return to
	Exposed   bool             // `weave expose --network` has asked for the membership
	Places    inventory.Places // in a separate network one for each subnet, without a request
	Plain     []netip.Prefix   // the addresses in Places that are not masqueraded
	Named     []named
	Withdrawn *withdrawal
}

// named binds a name of the host to one of its addresses, which containers in other subnets may be unable to reach.
type named struct {
	Name string
	At   netip.Prefix // invalid for all addresses of the membership
}

func (m *membership) isDefault() bool { return m.network == "" }

// present reports whether the membership has a segment.
func (m *membership) present() bool { return m.isDefault() || m.Segment != 0 }

// exposed reports whether the user has asked for the host's addresses.
func (m *membership) exposed() bool { return m.Exposed || m.isDefault() && len(m.Places) > 0 }

// wanted reports whether anything needs the membership.
func (m *membership) wanted() bool {
	return m.isDefault() || m.Exposed || m.served || m.visits.active()
}

// held returns the addresses that the membership has from its pool.
func (m *membership) held() []netip.Prefix {
	if !m.present() {
		return nil
	}
	return m.Places.Addresses()
}

// addresses returns the held addresses with those that accompany them.
func (m *membership) addresses() []netip.Prefix { return m.pool.dual(m.held()) }

func (s state) clone() state {
	s.Places = slices.Clone(s.Places)
	s.Plain = slices.Clone(s.Plain)
	s.Named = slices.Clone(s.Named)
	return s
}

// put adds a place, or gives its address to the place with the same request.
func (s *state) put(at inventory.Place) {
	i := slices.IndexFunc(s.Places, func(had inventory.Place) bool { return had.AddressSpec == at.AddressSpec })
	if i < 0 {
		s.Places = append(s.Places, at)
		return
	}
	s.readdress(i, at.Got)
}

// readdress replaces the address of place i, also in Plain and Named.
func (s *state) readdress(i int, got netip.Prefix) {
	was := s.Places[i].Got
	s.Places[i].Got = got
	for k := range s.Plain {
		if s.Plain[k] == was {
			s.Plain[k] = got
		}
	}
	for k := range s.Named {
		if s.Named[k].At == was {
			s.Named[k].At = got
		}
	}
}

// drop removes addresses with their names.
func (s *state) drop(list []netip.Prefix) {
	s.Places.Drop(list)
	s.Plain = runtime.Remove(s.Plain, list)
	s.Named = slices.DeleteFunc(s.Named, func(x named) bool { return slices.Contains(list, x.At) })
}

// vacate gives up the segment of a separate network.
func (s *state) vacate() { s.Segment = 0 }

// bind adds names for an address.
func (s *state) bind(names []string, at netip.Prefix) {
	for _, name := range names {
		if one := (named{name, at}); !slices.Contains(s.Named, one) {
			s.Named = append(s.Named, one)
		}
	}
}

// namesAt returns the names of an address.
func (s *state) namesAt(at netip.Prefix) (names []string) {
	for _, x := range s.Named {
		if x.At == at || x.At == everywhere {
			names = append(names, x.Name)
		}
	}
	return names
}

// everywhere stands for all addresses of a membership.
var everywhere netip.Prefix

// visits counts the commands that use a network.
type visits struct {
	mu   sync.Mutex
	open int
	last time.Time
}

// begin counts a visit until ctx ends.
func (v *visits) begin(ctx context.Context) {
	v.count(1)
	context.AfterFunc(ctx, func() { v.count(-1) })
}

func (v *visits) count(n int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.open += n
	v.last = time.Now()
}

// forget ends the lingering after past visits.
func (v *visits) forget() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.last = time.Time{}
}

func (v *visits) active() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.open > 0 || time.Since(v.last) < visitLinger
}

// common returns the addresses of list that other has too.
func common(list, other []netip.Prefix) []netip.Prefix {
	return runtime.Remove(list, runtime.Remove(list, other))
}

// within reports whether one of the subnets has an address.
func within(subnets []netip.Prefix, a netip.Addr) bool {
	return slices.ContainsFunc(subnets, func(p netip.Prefix) bool { return p.Contains(a) })
}
