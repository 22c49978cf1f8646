package addresses

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/cluster/coreloop"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/ipam"
	"weave.example/weave/peer"
)

const ipamPrefix = "ipam/" // prefix of the keys in the state file

// Allocator owns the ipam.Core. Concurrent requests share one write to the state file.
type Allocator struct {
	*loop
	core     *ipam.Core
	Cfg      config.AddressConfig
	mesh     *cluster.Mesh
	log      *slog.Logger
	self     peer.Name
	revoked  chan struct{}
	reported ipam.Reachable
	last     *ipam.View // see noteGone

	Warnings []string // for launch; set by OpenAllocator

	listeners
	onRemove   []func(context.Context, string)
	background sync.WaitGroup // followPods and calls of Readdress
	pods       podAddresses
	found      foundAddresses
	transit    transit

	keeping sync.Mutex
	kept    map[netip.Addr]bool // as the core has it
}

type (
	loop    = coreloop.Loop[ipam.Input, ipam.View, reply]
	driver  = coreloop.Driver[ipam.Input, ipam.View, reply]
	effects = coreloop.Effects[ipam.View, reply]
)

// OpenAllocator creates the allocator for the peer named in self and restores its saved state.
func OpenAllocator(cfg config.AddressConfig, self ipam.Config, st *store.Store, m *cluster.Mesh, log *slog.Logger) *Allocator {
	self.Range, self.Init, self.ReclaimAfter, self.Rand = cfg.Range, cfg.Init, cfg.ReclaimAfter, cluster.NewRand()
	for _, s := range st.List(ipamPrefix) {
		if err := self.Saved.Restore(strings.TrimPrefix(s.Key, ipamPrefix), s.Value); err != nil {
			log.Warn("cannot read part of the saved address allocations; ignoring it", "err", err)
		}
	}
	l := &Allocator{core: ipam.New(self), Cfg: cfg, mesh: m, log: log, self: self.Name, revoked: make(chan struct{}, 1)}
	l.loop = coreloop.New(driver{
		Step: l.step, Deadline: l.core.Deadline, Look: l.look, Tick: ipam.Tick{}, Refuse: refuse,
		Message: func(from peer.Name, data []byte) ipam.Input { return ipam.Message{From: from, Data: data} },
		Cancel:  func(id uint64) ipam.Input { return ipam.Cancel{ID: ipam.ReqID(id)} },
	}, m, peer.ChannelIPAM, st)
	if was := l.core.DroppedRange(); was != "" {
		l.Warnings = append(l.Warnings, fmt.Sprintf("--ipalloc-range has changed from %s to %s, and this host has dropped its allocations."+
			" If that is a mistake: 'weave stop', then 'weave launch --resume --ipalloc-range %[1]s'", was, cfg.Range))
	}
	l.Feed(ipam.Tick{}) // publishes the first view
	return l
}

// Run runs the loop until ctx ends.
func (l *Allocator) Run(ctx context.Context) error {
	defer l.background.Wait()
	if l.pods.follow != nil {
		l.background.Go(func() { l.followPods(ctx) })
	}
	return l.loop.Run(ctx)
}

func (l *Allocator) step(now time.Time, in ipam.Input) effects {
	fx := l.core.Step(now, in)
	out := effects{Publish: fx.Publish, Send: fx.Send}
	for _, s := range fx.Save {
		out.Save = append(out.Save, store.Save{Key: ipamPrefix + s.Key, Value: s.Value})
	}
	for _, r := range fx.Replies {
		out.Replies = append(out.Replies, coreloop.Answer[reply]{ID: uint64(r.ID), Reply: reply{Reply: r}})
	}
	for _, e := range fx.Events {
		out.After = append(out.After, func(ctx context.Context) { l.log.Log(ctx, slog.Level(e.Level), e.Text, e.Attrs...) })
	}
	if fx.Publish != nil {
		l.noteGone(fx.Publish)
		if len(fx.Publish.Revoked) > 0 {
			out.After = append(out.After, func(context.Context) { queue.Wake(l.revoked) })
		}
	}
	if _, tick := in.(ipam.Tick); tick && l.reported.Advice != "" && !l.View().HasRing && len(l.View().Pending) > 0 {
		queue.Offer[peer.Input](l.mesh.In, peer.Connect{}) // a host that arrives does not know this one, so only a dial ends the wait
	}
	for _, h := range fx.Readdress {
		for _, f := range l.onYield {
			out.After = append(out.After, func(ctx context.Context) { l.background.Go(func() { f(ctx, h) }) })
		}
	}
	return out
}

// noteGone tells the mesh of the owners that have been removed since the last view. So it also learns of those that went while this host
// was down.
func (l *Allocator) noteGone(v *ipam.View) {
	last := l.last
	l.last = v
	for m := range v.Gone {
		owns := func(s ipam.SegmentView) bool { return s.Owner == m.Name }
		if last != nil && !last.Gone[m] && slices.ContainsFunc(last.Segments, owns) && !slices.ContainsFunc(v.Segments, owns) {
			l.mesh.Removed(m.Name)
		}
	}
}

// reply is the core's reply, or the store's error in its place.
type reply struct {
	ipam.Reply
	unsaved error
}

// refuse turns a reply into a failure when its changes could not be saved.
func refuse(r reply, err error) reply {
	if r.Fault != "" || r.Holdings != nil { // a listing does not depend on the write
		return r
	}
	return reply{Granted: r.Granted, unsaved: err}
}

// unsavedError is the error of a request whose changes could not be saved. It wraps the store's error and has api.KindInvalid.
type unsavedError struct{ cause error }

func (e unsavedError) Error() string   { return e.cause.Error() }
func (e unsavedError) Unwrap() []error { return []error{api.Invalid(e.Error()), e.cause} }

// look returns a Reachable input if it differs from the last.
func (l *Allocator) look() []ipam.Input {
	v := l.mesh.Whole()
	count, missing := electors(v)
	now := ipam.Reachable{Peers: make(map[peer.Name]string, len(v.Peers)), Electors: count, Gone: v.Gone}
	if !l.View().HasRing {
		now.Advice = advice(missing, l.Cfg.Init)
	}
	for _, p := range v.Peers {
		if p.Name != v.Self.Name && (l.Cfg.GatewayPort == 0 || int(p.Port) != l.Cfg.GatewayPort) {
			now.Peers[p.Name] = p.Nickname
		}
		if p.Ephemeral > 0 {
			now.Ephemeral = append(now.Ephemeral, p.Name)
		}
	}
	if now.Electors == l.reported.Electors && maps.Equal(now.Peers, l.reported.Peers) && slices.Equal(now.Gone, l.reported.Gone) &&
		slices.Equal(now.Ephemeral, l.reported.Ephemeral) && now.Advice == l.reported.Advice {
		return nil
	}
	l.reported = now
	return []ipam.Input{now}
}

// ask sends a request to the core and waits for the reply. If ctx ends first, it cancels the request.
func (l *Allocator) ask(ctx context.Context, input func(id ipam.ReqID) ipam.Input) (ipam.Reply, error) {
	r, err := l.Ask(ctx, func(id uint64) ipam.Input { return input(ipam.ReqID(id)) })
	if err == nil {
		err = r.failure(ctx)
	}
	if h := r.Granted; h != nil && r.unsaved != nil { // the core has it, and the caller never learns of it
		l.GiveBack(ctx, h.OwnerID, []netip.Prefix{h.CIDR})
	}
	return r.Reply, err
}

// failure returns the error in the reply to a request with the context ctx, or nil. It has the kind that scripts expect.
func (r reply) failure(ctx context.Context) error {
	switch {
	case r.unsaved != nil:
		return unsavedError{r.unsaved}
	case r.Fault == "":
		return nil
	case r.Taken:
		return &api.TakenError{Text: string(r.Fault), User: r.User, Name: r.Text}
	case r.Fault != ipam.ErrCancelled:
		return api.Invalid(string(r.Fault))
	case r.Text != "" && errors.Is(context.Cause(ctx), context.DeadlineExceeded):
		return &api.Error{Kind: api.KindUnavailable, Text: r.Text}
	}
	return &api.Error{Kind: api.KindCancelled, Text: string(r.Fault)}
}

// podsTimeout is how long an allocation waits for the first list of pods' addresses.
const podsTimeout = 10 * time.Second

// podAddresses is the source of the pods' addresses, as listed by the cluster.
type podAddresses struct {
	follow func(ctx context.Context, report func([]netip.Addr))
	wait   bool
	known  chan struct{} // closed once the core has the first list
}

// AvoidPods keeps the addresses of a cluster's pods from being allocated. Pods can outlive the state file, and then their addresses have no
// holding. follow must report all addresses after each change, until ctx ends. If wait is set, nothing is allocated before the first
// report. AvoidPods must be called before Run.
func (l *Allocator) AvoidPods(follow func(ctx context.Context, report func([]netip.Addr)), wait bool) {
	l.pods = podAddresses{follow, wait, make(chan struct{})}
}

// followPods passes the reports to the core until ctx ends.
func (l *Allocator) followPods(ctx context.Context) {
	known := sync.OnceFunc(func() { close(l.pods.known) })
	l.pods.follow(ctx, func(list []netip.Addr) {
		if l.Send(ctx, ipam.Avoid{Addrs: list}) == nil {
			known()
		}
	})
}

// awaitPods waits for the first report, if AvoidPods asked for that.
func (l *Allocator) awaitPods(ctx context.Context) error {
	if !l.pods.wait {
		return nil
	}
	select {
	case <-l.pods.known:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(podsTimeout):
		const text = "the API server has not listed the pods yet, so their addresses are unknown: see 'weave policy status'"
		return &api.Error{Kind: api.KindUnavailable, Text: text}
	}
}
