package attach

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/internal/node/cluster/calls"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/ipam"
	"weave.example/weave/peer"
	"weave.example/weave/runtime"
)

const (
	retryDelay = 5 * time.Second        // after a failure, and while an address is held for a member that has gone
	passPause  = 100 * time.Millisecond // between two passes, which read all members
)

// Allocator is what a Granter needs of the allocator; see addresses.Allocator.
type Allocator interface {
	Send(context.Context, ipam.Input) error
	View() *ipam.View
}

// GrantsConfig holds the dependencies of a Granter.
type GrantsConfig struct {
	Store     *store.Store
	Records   *inventory.Records
	Ports     *ports.Ports
	Table     *members.Table
	Calls     *calls.Calls
	View      func() *peer.View
	Members   func(ownerID string) []runtime.Container // see policies.Roster
	Zones     func() []Zone
	Allow     func(ctx context.Context, ownerID string, allowed []netip.Prefix, open func()) error // see Sequence
	Allocator Allocator                                                                            // nil if addresses are not allocated
	V6        netip.Prefix                                                                         // see config.AddressConfig
	Log       *slog.Logger
}

// A Granter keeps the grants of this host's ports, and the reservations of all hosts.
type Granter struct {
	GrantsConfig
	wake     chan struct{}
	active   atomic.Bool // this host has a container with the label, or a grant
	problems atomic.Pointer[[]string]
	book     book
	telling  telling

	mu     sync.Mutex // one pass at a time; guards the fields below
	given  given
	guests map[string][]label // see labels
}

// openGranter restores the other hosts' reservations.
func openGranter(cfg GrantsConfig) *Granter {
	k := &Granter{GrantsConfig: cfg, wake: make(chan struct{}, 1)}
	if text, saved := k.Store.Get(keyGiven); saved && json.Unmarshal(text, &k.given.members) != nil {
		k.given.members = nil
	}
	k.problems.Store(new([]string))
	k.loadGuests()
	k.loadBook()
	return k
}

// Wake announces a change of this host's containers, or of the reachable hosts. It does not block.
func (k *Granter) Wake() { queue.Wake(k.wake) }

// WakeHolders announces a change of the members or the zones. It does not block.
func (k *Granter) WakeHolders() {
	if k.active.Load() {
		k.Wake()
	}
}

// Start puts the reservations in force. It must be called once the allocator runs, and before it is asked for an address.
func (k *Granter) Start(ctx context.Context) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.reserveOwn(ctx, k.labels(nil), k.Zones())
}

// Run follows changes until ctx ends. Calls must work by then.
func (k *Granter) Run(ctx context.Context) error {
	k.telling.ready.Store(true)
	for ctx.Err() == nil {
		var retry <-chan time.Time
		settled := k.pass(ctx)
		if told := k.tell(ctx); !told || !settled {
			retry = time.After(retryDelay)
		}
		wait.Sleep(ctx, passPause)
		select {
		case <-ctx.Done():
		case <-k.wake:
		case <-retry:
		}
	}
	return nil
}

// Expect checks the label of a container that is about to take its addresses, and keeps this host from choosing its entries until done is
// called.
func (k *Granter) Expect(ctx context.Context, c runtime.Container) (done func(), err error) {
	entries, err := runtime.AllowedBy(c.Labels)
	if err != nil {
		return func() {}, api.Invalid(err.Error())
	}
	if len(entries) == 0 {
		return func() {}, nil
	}
	zones := k.Zones()
	entries = slices.DeleteFunc(entries, func(entry netip.Prefix) bool { return !reserves(entry, zones) })
	k.change(ctx, func(b *book) { b.expected[&entries] = true })
	return func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
		defer cancel()
		k.change(ctx, func(b *book) { delete(b.expected, &entries) })
	}, nil
}

// Settle returns once a container's label is in force, and the other hosts have had their time to learn of it.
func (k *Granter) Settle(ctx context.Context, c runtime.Container) {
	if labelled(c) {
		k.pass(ctx)
		k.tell(ctx)
		k.Wake() // for what has failed
	}
}

// pass brings the grants and this host's reservations up to date. It reports false if it must be repeated even without a change.
func (k *Granter) pass(ctx context.Context) (settled bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	holders := k.holders()
	labels := k.labels(holders)
	k.active.Store(len(labels)+len(holders) > 0)
	if !k.active.Load() && len(k.given.members)+len(k.ownList().Reserved)+len(*k.problems.Load()) == 0 {
		return true
	}
	zones := k.Zones()
	var within []netip.Prefix
	for _, h := range holders {
		h.grantUsable(zones)
		within = append(within, h.all()...)
	}
	for _, r := range k.reservationsOf(labels, zones) {
		within = append(within, r.Subnet)
	}
	k.noteGiven(time.Now(), tidy(within))
	problems := k.reserveOwn(ctx, labels, zones)
	for _, h := range holders {
		h.withhold(k.given, member{Host: k.View().Self.Name, ID: h.owner}, zones)
		k.guard(h, func(p ports.Port) []netip.Prefix { return common(p.Allowed, h.grants[p.Segment]) })
	}
	settled = len(k.given.missed) == 0
	for _, h := range holders {
		if err := k.grant(ctx, h); err != nil {
			h.refuse("the addresses", err.Error())
			settled = false
		}
		problems = append(problems, slices.Compact(h.faults)...)
	}
	k.report(problems)
	return settled
}

// grant admits a holder's grants to the policy, and then opens its guards.
func (k *Granter) grant(ctx context.Context, h *holder) error {
	granted := func(p ports.Port) []netip.Prefix { return h.grants[p.Segment] }
	if !slices.ContainsFunc(k.Ports.Of(h.owner), func(p ports.Port) bool { return !slices.Equal(p.Allowed, granted(p)) }) {
		return nil
	}
	return k.Allow(ctx, h.owner, h.all(), func() { k.guard(h, granted) })
}

// guard replaces what the guards of a holder's ports let pass.
func (k *Granter) guard(h *holder, allowed func(ports.Port) []netip.Prefix) {
	if err := k.Ports.Allow(h.owner, allowed); err != nil {
		k.Log.Warn("cannot update a port's guard against forged addresses", "container", h.name, "err", err)
	}
}

// report replaces the problems of labels, and logs the new ones.
func (k *Granter) report(problems []string) {
	had := *k.problems.Swap(&problems)
	for _, text := range problems {
		if !slices.Contains(had, text) {
			k.Log.Warn(text)
		}
	}
}

// lasting is the number of steps with drops from which a forgery is a problem. ARP asks three times.
const lasting = 3

// Describe adds the labels that do not hold, and the containers whose frames the guards keep dropping.
func (k *Granter) Describe(_ context.Context, d *api.Description) {
	d.AddProblems(api.ProblemGuard, *k.problems.Load()...)
	for _, f := range k.Ports.Forgers() {
		if f.Forgery.Steps >= lasting {
			d.AddProblems(api.ProblemGuard, fmt.Sprintf("weave keeps dropping packets of the container %s%s", k.holder(f.Port.OwnerID()).name, k.explain(f)))
		}
	}
}

// explain returns the rest of a forger's problem.
func (k *Granter) explain(f ports.Forger) string {
	switch macs := f.Forgery.MACs; {
	case len(macs) > 0:
		return fmt.Sprintf(", which sends from the MAC address %s in place of %s: %s", macs[0], f.Port.MAC, api.OwnMACRemedy)
	case len(f.Forgery.Addrs) == 0:
		return ", which sends from addresses that are not its own: list them in its label " + runtime.LabelAllow
	}
	a := f.Forgery.Addrs[0]
	text := ", which sends from " + a.String()
	if len(f.Forgery.Addrs) > 1 {
		text += " and further addresses"
	}
	if m, is := k.membersIn([]netip.Prefix{single(a)})[a]; is {
		return fmt.Sprintf("%s: weave has given that to %s, so configure another", text, m.Name)
	}
	if contains(k.holder(f.Port.OwnerID()).entries, a) {
		return fmt.Sprintf("%s: its label %s cannot cover that, so configure another", text, runtime.LabelAllow)
	}
	return text + ": " + api.AllowRemedy(a)
}
