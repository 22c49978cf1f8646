package addresses

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sort"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/ipam"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/networks"
)

// A world simulates hosts, each with Subnets on an ipam.Core. Messages are lost, delayed and reordered. Calls of Subnets are coroutines,
// so that they overlap in simulated time. The test fails when an address gets a second container.
type world struct {
	t       *testing.T
	rng     *rand.Rand
	now     time.Time
	span    netip.Prefix
	seeds   []peer.Name
	loss    float64
	timeout time.Duration // of ephemeral hosts
	checked bool          // verify the cores after each step
	hosts   []*host
	gone    []peer.Name
	events  []event // the next is last
	current *call
	named   int
	sent    int
	log     []string
}

type event struct {
	at time.Time
	do func()
}

type kind int

const (
	lasting kind = iota
	observer
	ephemeral
)

// A host implements Addresses as the Allocator does.
type host struct {
	w          *world
	name       peer.Name
	nick       string
	kind       kind
	side       int // of a split
	disk       map[string][]byte
	containers []netip.Prefix
	behind     time.Duration // of its clock
	apart      time.Time     // since when a judge may have missed it
	lapsed     bool          // it was apart for the timeout, and its addresses are not confirmed yet
	mute       bool          // it is down, but the others have not noticed
	doomed     bool          // it crashes at its next save
	leaving    bool
	picking    bool // a second call would block on Subnets.picking

	core    *ipam.Core // nil while it is down
	subnets *Subnets
	view    *ipam.View
	due     time.Time
	lastID  ipam.ReqID
	waiting map[ipam.ReqID]func(ipam.Reply)
}

// A call is a coroutine.
type call struct {
	resume  func()
	suspend func()
	abort   func() // cancels the request that it waits for
	done    bool
}

func newWorld(t *testing.T, seed uint64, span string, servers int) *world {
	skip.UnderRace(t) // coroutines never run at the same time
	cryptotest.SetGlobalRandom(t, seed)
	w := &world{t: t, rng: rand.New(rand.NewPCG(seed, 1)), now: time.Unix(1e9, 0), span: netip.MustParsePrefix(span), timeout: 20 * time.Second}
	for i := range servers {
		w.seeds = append(w.seeds, hostName(i+1))
	}
	for range servers {
		w.add(lasting)
	}
	w.run(time.Second)
	return w
}

func hostName(i int) peer.Name { return peer.Name{2, 0, 0, 0, byte(i >> 8), byte(i)} }

func (w *world) note(format string, args ...any) {
	if w.checked {
		w.log = append(w.log, w.now.Format("04:05.000 ")+fmt.Sprintf(format, args...))
	}
}

func (w *world) fail(format string, args ...any) {
	w.t.Helper()
	w.t.Fatalf("%s\n%s", fmt.Sprintf(format, args...), strings.Join(w.log, "\n"))
}

func (w *world) upTo(d time.Duration) time.Duration { return time.Duration(w.rng.Int64N(int64(d))) }

func (w *world) after(d time.Duration, do func()) {
	at := w.now.Add(d)
	i := sort.Search(len(w.events), func(i int) bool { return !w.events[i].at.After(at) })
	w.events = slices.Insert(w.events, i, event{at, do})
}

// run lets time pass.
func (w *world) run(d time.Duration) {
	over := false
	w.after(d, func() { over = true })
	for !over {
		w.advance()
	}
}

// await lets time pass until a call has returned.
func (w *world) await(c *call) {
	for !c.done {
		w.advance()
	}
}

// advance performs the next event or tick.
func (w *world) advance() {
	last := len(w.events) - 1
	next := w.events[last]
	w.now = next.at
	var ticks *host
	for _, h := range w.hosts {
		if h.core != nil && h.due.Before(w.now) {
			w.now = h.due
			ticks = h
		}
	}
	if ticks != nil {
		ticks.step(ipam.Tick{})
		return
	}
	w.events = slices.Delete(w.events, last, last+1)
	next.do()
}

// spawn starts a call that is cancelled after limit.
func (w *world) spawn(limit time.Duration, f func(context.Context)) *call {
	ctx, cancel := context.WithCancel(context.Background())
	c := &call{}
	next, _ := iter.Pull(func(yield func(bool) bool) {
		c.suspend = func() { yield(true) }
		f(ctx)
		c.done = true
	})
	c.resume = func() {
		w.current = c
		next()
	}
	w.after(0, c.resume)
	w.after(limit, func() {
		cancel()
		if !c.done {
			c.abort()
		}
	})
	return c
}

func (w *world) add(k kind) *host { return w.addLate(k, 0) }

// addLate starts a host whose clock is behind.
func (w *world) addLate(k kind, behind time.Duration) *host {
	w.named++
	h := &host{w: w, name: hostName(w.named), nick: fmt.Sprint([]string{"lasting", "observer", "ephemeral"}[k], w.named), kind: k, disk: map[string][]byte{}}
	h.behind = behind
	w.hosts = append(w.hosts, h)
	h.boot()
	return h
}

// announce tells each host, a moment later, which others it reaches.
func (w *world) announce() {
	for _, h := range w.hosts {
		h.lapsed = h.hasLapsed()
		if !slices.ContainsFunc(w.hosts, func(o *host) bool { return o.kind != ephemeral && o.core != nil && !o.sees(h) }) {
			h.apart = time.Time{}
		} else if h.apart.IsZero() {
			h.apart = w.now
		}
		w.after(w.upTo(5*time.Millisecond), h.look)
	}
}

func (h *host) sees(o *host) bool { return h.side == o.side && (o.core != nil || o.mute) }

func (h *host) hasLapsed() bool {
	return h.lapsed || h.kind == ephemeral && !h.apart.IsZero() && h.w.now.Sub(h.apart) >= h.w.timeout
}

func (h *host) look() {
	in := ipam.Reachable{Peers: map[peer.Name]string{}, Electors: len(h.w.hosts), Gone: h.w.gone}
	for _, o := range h.w.hosts {
		if o == h || !h.sees(o) {
			continue
		}
		in.Peers[o.name] = o.nick
		if o.kind == ephemeral {
			in.Ephemeral = append(in.Ephemeral, o.name)
		}
	}
	h.step(in)
}

// boot starts the daemon, unless it runs.
func (h *host) boot() {
	w := h.w
	if h.core != nil {
		return
	}
	w.note("%s boots", h.nick)
	cfg := ipam.Config{Name: h.name, Nickname: h.nick, Range: w.span, Rand: rand.NewPCG(w.rng.Uint64(), 2)}
	switch {
	case slices.Contains(w.seeds, h.name):
		cfg.Init = ipam.Init{Mode: ipam.InitSeeds, Seeds: w.seeds}
	case h.kind == lasting:
		cfg.Init.Count = 1000 // it never founds a network of its own
	case h.kind == observer:
		cfg.Init.Mode = ipam.InitObserver
	default:
		cfg.Ephemeral = w.timeout
	}
	for _, key := range slices.Sorted(maps.Keys(h.disk)) {
		if err := cfg.Saved.Restore(key, h.disk[key]); err != nil {
			w.fail("%s: %v", h.nick, err)
		}
	}
	h.core = ipam.New(cfg)
	h.waiting = map[ipam.ReqID]func(ipam.Reply){}
	h.subnets = open(h)
	h.subnets.Range = w.span
	h.subnets.Ephemeral = cfg.Ephemeral > 0
	h.subnets.Endpoints = func() []ports.Port {
		var p ports.Port
		p.Endpoint.Addresses = h.containers
		return []ports.Port{p}
	}
	h.doomed = false
	h.step(ipam.Tick{})
	_ = h.subnets.FreeUnused(context.Background())
	w.announce()
}

// crash ends the daemon. Its containers keep running.
func (h *host) crash() {
	h.w.note("%s is down", h.nick)
	h.core = nil
	for _, id := range slices.Sorted(maps.Keys(h.waiting)) {
		h.waiting[id](ipam.Reply{Fault: ipam.ErrCancelled})
	}
	h.w.announce()
}

// pause stops a host and its clock, like a virtual machine.
func (h *host) pause() (resume func()) {
	w := h.w
	w.note("%s is paused", h.nick)
	core := h.core
	since := w.now
	h.core = nil
	w.announce()
	return func() {
		w.note("%s resumes", h.nick)
		h.core = core
		h.behind += w.now.Sub(since)
		h.step(ipam.Tick{})
		w.announce()
	}
}

// vanish ends a host for good.
func (h *host) vanish() {
	h.w.hosts = slices.DeleteFunc(slices.Clone(h.w.hosts), func(o *host) bool { return o == h })
	h.crash()
}

// leave hands the host's addresses over, and ends it.
func (h *host) leave() *call {
	return h.w.spawn(takeTimeout, func(ctx context.Context) {
		h.w.note("%s leaves", h.nick)
		h.containers = nil
		h.leaving = true
		_ = h.do(ctx, ipam.HandOver{ID: h.id()})
		h.vanish()
	})
}

// step feeds the core and performs its effects.
func (h *host) step(in ipam.Input) {
	w := h.w
	if h.core == nil {
		return
	}
	fx := h.core.Step(w.now.Add(-h.behind), in)
	h.due = h.core.Deadline().Add(h.behind)
	if !h.due.After(w.now) || h.core.Counters().BadMessages > 0 {
		w.fail("%s after %T: the next step is due in %v; %+v", h.nick, in, h.due.Sub(w.now), h.core.Counters())
	}
	if w.checked && len(fx.Save) > 0 && h.core.Check() != nil {
		w.fail("%s: %v", h.nick, h.core.Check())
	}
	crashes := h.doomed && len(fx.Save) > 0
	if crashes && w.rng.IntN(2) == 0 {
		fx.Save = nil
	}
	for _, s := range fx.Save {
		h.disk[s.Key] = s.Value
		if s.Value == nil {
			delete(h.disk, s.Key)
		}
	}
	if crashes {
		h.crash()
		return
	}
	if fx.Publish != nil {
		h.view = fx.Publish
	}
	for _, m := range fx.Send {
		h.send(m)
	}
	for _, r := range fx.Replies {
		h.waiting[r.ID](r)
	}
}

func (h *host) send(m peer.SendMessage) {
	w := h.w
	w.sent++
	if len(m.Data) > peer.MaxMessage {
		w.fail("%s sends %d bytes", h.nick, len(m.Data))
	}
	for _, o := range w.hosts {
		if o == h || !m.To.IsZero() && m.To != o.name || !h.sees(o) || w.rng.Float64() < w.loss {
			continue
		}
		delay := time.Millisecond + w.upTo(10*time.Millisecond)
		if w.rng.Float64() < w.loss {
			delay *= 50
		}
		w.after(delay, func() {
			if h.side == o.side {
				o.step(ipam.Message{From: h.name, Data: m.Data})
			}
		})
	}
}

// take gives a new container the address want, or any if that is invalid.
func (h *host) take(ctx context.Context, subnet netip.Prefix, want netip.Addr) error {
	p, err := h.subnets.Take(ctx, ports.Docker, subnet, netip.Prefix{}, want)
	if err != nil || h.core == nil || h.leaving {
		return err
	}
	h.w.note("%s takes %s (ticket %s, fixed %t)", h.nick, p, tickets{subnet, h.w.span}.of(p.Addr()), want.IsValid())
	for _, o := range h.w.holders(p) {
		if !o.hasLapsed() {
			h.w.fail("%s got %s, which a container on %s has", h.nick, p, o.nick)
		}
	}
	h.containers = append(h.containers, p)
	h.subnets.Unpin(p)
	return nil
}

// start waits for take as long as Docker does.
func (h *host) start(subnet netip.Prefix, want netip.Addr) (err error) {
	h.w.await(h.w.spawn(takeTimeout, func(ctx context.Context) { err = h.take(ctx, subnet, want) }))
	return err
}

// fill starts containers until one fails, and returns their number.
func (h *host) fill(subnet netip.Prefix) (count int) {
	for h.start(subnet, netip.Addr{}) == nil {
		count++
	}
	return count
}

// stop ends the container that has an address.
func (h *host) stop(p netip.Prefix) {
	h.w.note("%s frees %s", h.nick, p)
	h.containers = slices.DeleteFunc(slices.Clone(h.containers), func(o netip.Prefix) bool { return o == p })
	_ = h.subnets.Free(context.Background(), p) // boot frees it after a crash
}

func (h *host) stopAll() {
	for _, p := range h.containers {
		h.stop(p)
	}
}

// restock starts a round of Subnets.Stock.
func (h *host) restock(subnets ...netip.Prefix) *call {
	var all networks.List
	for _, p := range subnets {
		all = append(all, networks.Network{Subnet: p})
	}
	return h.w.spawn(takeTimeout, func(ctx context.Context) { _ = h.subnets.restock(ctx, all) })
}

func (w *world) holders(p netip.Prefix) (all []*host) {
	for _, h := range w.hosts {
		if slices.Contains(h.containers, p) {
			all = append(all, h)
		}
	}
	return all
}

// saved returns the size of the saved state in bytes.
func (h *host) saved() (size int) {
	for key, value := range h.disk {
		size += len(key) + len(value)
	}
	return size
}

func (h *host) id() ipam.ReqID {
	h.lastID++
	return h.lastID
}

// ask submits the request with the last ID, and suspends the current call until it is answered.
func (h *host) ask(ctx context.Context, in ipam.Input) (reply ipam.Reply, err error) {
	if h.core == nil || ctx.Err() != nil {
		return reply, context.Canceled
	}
	id := h.lastID
	var waits *call
	h.waiting[id] = func(r ipam.Reply) {
		delete(h.waiting, id)
		reply = r
		if waits != nil {
			h.w.after(0, waits.resume)
		}
	}
	h.step(in)
	if h.waiting[id] != nil {
		waits = h.w.current
		waits.abort = func() { h.step(ipam.Cancel{ID: id}) }
		waits.suspend()
	}
	if reply.Taken {
		err = &api.TakenError{Text: string(reply.Fault), User: reply.User, Name: reply.Text}
	} else if reply.Fault != "" {
		err = errors.New(string(reply.Fault) + " " + reply.Text)
	}
	return reply, err
}

func (h *host) do(ctx context.Context, in ipam.Input) error {
	_, err := h.ask(ctx, in)
	return err
}

func (h *host) AllocateFor(ctx context.Context, ownerID string, subnet netip.Prefix, _ bool) (netip.Prefix, error) {
	r, err := h.ask(ctx, ipam.Allocate{ID: h.id(), OwnerID: ownerID, Subnet: subnet})
	if err != nil {
		return netip.Prefix{}, err
	}
	return r.CIDRs[0], nil
}

func (h *host) ClaimFor(ctx context.Context, ownerID string, p netip.Prefix, assume, _ bool) error {
	return h.do(ctx, ipam.Claim{ID: h.id(), OwnerID: ownerID, CIDR: p, Assume: assume})
}

func (h *host) ClaimSpare(ctx context.Context, ownerID string, p netip.Prefix) error {
	return h.do(ctx, ipam.Claim{ID: h.id(), OwnerID: ownerID, CIDR: p, Spare: true})
}

func (h *host) Acquire(ctx context.Context, p netip.Prefix) error {
	return h.do(ctx, ipam.Acquire{ID: h.id(), Prefix: p})
}

func (h *host) Stock(ctx context.Context, first netip.Addr, more []netip.Prefix) error {
	return h.do(ctx, ipam.Stock{ID: h.id(), First: first, More: more})
}

func (h *host) RefreshKept(context.Context) {}

func (h *host) Prime(ctx context.Context) error { return h.do(ctx, ipam.Prime{ID: h.id()}) }

func (h *host) Free(ctx context.Context, ownerID string, a netip.Addr) error {
	return h.do(ctx, ipam.Free{ID: h.id(), OwnerID: ownerID, Addr: a})
}

func (h *host) Holdings(ctx context.Context) ([]ipam.Holding, error) {
	r, err := h.ask(ctx, ipam.List{ID: h.id()})
	return r.Holdings, err
}

func (h *host) Owner(a netip.Addr) (self, away bool) {
	s, known := h.view.SegmentAt(a)
	return known && s.Owner == h.name, known && !s.Reachable
}

func (h *host) View() *ipam.View { return h.view }

func (*host) Waiting() []string { return nil }
