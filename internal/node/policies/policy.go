package policies

import (
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/cluster/coreloop"
	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/peer"
	"weave.example/weave/peer/gossip"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/policy"
)

const (
	// Keys in the state file: the policy document, and the prefix for other peers' endpoints.
	keyPolicy    = "policy/document"
	policyOrigin = "policy/origin/"

	policyRetry  = 5 * time.Second  // delay after enforcement has failed
	policySaving = 2 * time.Second  // delay before changed endpoints of other peers are saved
	policyCounts = 10 * time.Second // interval for reading the counters

	policyOverflow = time.Minute // how long the flow table counts as full after a flow did not fit
)

// Enforcer owns policy.Core and the state derived from it: the members of each rule, and the filter in the kernel or the data plane.
type Enforcer struct {
	Config
	loop      *loop
	core      *policy.Core
	log       *slog.Logger
	Shown     atomic.Pointer[api.PolicyStatus]
	current   atomic.Pointer[policy.Document] // the core's document, for other goroutines
	disputes  atomic.Pointer[[]string]        // see noteDisputes
	unfenced  atomic.Pointer[[]string]        // see noteFences
	touched   touched
	parsed    *filter.Document        // the network's policy, or nil
	doc       *filter.Document        // what this host enforces: that policy and the claims; nil if there is neither
	fault     string                  // the error of the last write to the kernel, until a retry succeeds
	unread    *api.PolicyLapse        // why the network's policy is not doc, or nil
	readable  string                  // the last text that this release could read
	uncovered map[string][]netip.Addr // by owner ID: this host's addresses that are beyond the limits of endpoints
	reported  map[peer.Name]uint64
	carried   peer.Carried
	gone      []peer.Name
	dirty     map[peer.Name]bool // peers whose endpoints are not saved yet
	due       policyTimes
	writing   writing
	user      policyUser
	members   *filter.Members
	allowed   allowed
	claims    claims
	fences    fences
	opening   bool                      // the saved state is not complete yet, so an earlier daemon's rules must stay
	clients   map[string]bool           // by name
	sites     map[string][]netip.Prefix // by the client's name
	outdated  chan struct{}
	confirmations

	untracked struct { // the counter's last value, and until when the table counts as full
		read  bool
		count uint64
		until time.Time
	}
}

// Config holds the loop's dependencies.
type Config struct {
	Name    peer.Name
	Store   *store.Store
	Mesh    *cluster.Mesh
	Bridge  *netlink.Host       // enforces the policy in the kernel; nil without root
	Data    *datapath.Dataplane // enforces the policy if Bridge is nil
	Ends    Endpoints
	Table   *members.Table              // the loop keeps it up to date
	Clients func() []Client             // may be nil; call Wake when the result changes
	Hosts   func() map[peer.Name]string // returns the nicknames of all hosts, reachable or not
	Policed func(bool)                  // learns whether there is a policy that is no audit, before a command on it returns
	Choose  directory.Chooser           // nil if names are not served
	Guard   bool                        // engines' containers can send only from their own addresses
	// Remember saves the endpoints of other peers even without a policy.
	Remember bool
}

// Endpoints provides this host's endpoints.
type Endpoints interface {
	Endpoints() []policy.Endpoint
	// Endpoint returns the endpoint with an owner ID. It has no addresses if nothing is attached under that ID.
	Endpoint(ownerID string) policy.Endpoint
	// Stopped returns the containers that may start in an owner's namespace without notice. It may include some that run.
	Stopped(ownerID string) []filter.Container
	Count() int
	// Recorded returns the claims for a label of the containers that this host has had, and that are not removed.
	Recorded(label string) []filter.Claim
	// Attachments returns an owner's interfaces. Their Target is zero while the namespace is not known.
	Attachments(ownerID string) []runtime.Attachment
	Fence(context.Context, runtime.Attachment, runtime.Fence) error
}

// remote reports whether another peer has announced the endpoint.
func (l *Enforcer) remote(k members.Key) bool { return k.Origin != l.Name && !k.Origin.IsZero() }

// policyTimes holds the deadlines of periodic work. A zero time means that nothing is due.
type policyTimes struct{ save, retry, count, claims, fence time.Time }

// policyUser is the state for enforcement in the data plane.
type policyUser struct {
	flows  *filter.Flows
	counts *filter.Counts
}

type (
	loop    = coreloop.Loop[any, struct{}, policyReply]
	driver  = coreloop.Driver[any, struct{}, policyReply]
	effects = coreloop.Effects[struct{}, policyReply]
)

// The loop's inputs are those of the core, and these questions.
type (
	inspection     func()   // reads the loop's state
	catchUp        struct{} // applies what has changed on this host
	undoCommand    struct{}
	auditCommand   struct{ source string }
	statusQuestion struct{}
	testQuestion   struct{ from, to, service string } // the arguments of `weave policy test`
)

type policyReply struct {
	status    api.PolicyStatus
	verdict   api.PolicyVerdict
	document  policy.Document
	endpoints gossip.Held
	guarded   bool            // a policy or some host's label may deny a new container
	written   <-chan struct{} // see inForce
	err       error
}

// savedOrigin is the stored form of another peer's endpoints.
type savedOrigin struct {
	Nickname  string
	Endpoints []policy.Endpoint
}

func (l *Enforcer) load() policy.Recall {
	was := policy.Recall{Origins: map[peer.Name][]policy.Endpoint{}}
	text, ok := l.Store.Get(keyPolicy)
	if ok {
		l.noteSaved(json.Unmarshal(text, &was.Document))
	}
	for _, s := range l.Store.List(policyOrigin) {
		name, err := peer.ParseName(strings.TrimPrefix(s.Key, policyOrigin))
		var o savedOrigin
		if err != nil || json.Unmarshal(s.Value, &o) != nil {
			continue // the peer will send them again
		}
		was.Origins[name] = o.Endpoints
		l.Table.SetNickname(name, o.Nickname)
	}
	return was
}

// noteSaved reports a saved policy that cannot be read, or with nil that another has replaced it.
func (l *Enforcer) noteSaved(err error) {
	failure.Note(l.log, err, "cannot read the saved policy; unless another host has it, run 'weave policy set' or 'weave policy clear'")
}

// Run runs the loop until ctx ends.
func (l *Enforcer) Run(ctx context.Context) error {
	defer l.save()
	defer l.laggards.stop()
	defer l.finishWriting()
	l.writing.turn = writingTurn
	l.Touch(api.HostOwner) // the first pass reads all endpoints
	return l.loop.Run(ctx)
}

// deadline returns the earliest time at which work is due, or the zero time.
func (l *Enforcer) deadline() time.Time {
	if l.writing.done != nil {
		return time.Now()
	}
	var first time.Time
	for _, t := range []time.Time{l.core.Deadline(), l.due.save, l.due.retry, l.due.count, l.due.claims, l.due.fence} {
		if !t.IsZero() && (first.IsZero() || t.Before(first)) {
			first = t
		}
	}
	return first
}

// step feeds an input to the core, runs due work and replies.
func (l *Enforcer) step(now time.Time, in any) (fx effects) {
	var r policyReply
	if _, is := in.(undoCommand); is {
		in, r.err = l.undo()
	}
	if audit, is := in.(auditCommand); is {
		in, r.err = l.audit(audit.source)
	}
	if set, ok := in.(policy.Set); ok && r.err == nil { // saved first: if that fails, nothing changes and no peer is notified
		r.err = l.Store.Update([]store.Save{savePolicy(l.core.Next(now, set))})
	}
	if yield, ok := in.(policy.Yield); ok {
		r.err = l.saveYield(now, yield.Document)
	}
	if in, ok := in.(policy.Input); ok && r.err == nil {
		fx.Send = l.feed(now, in)
	}
	l.runDue(now)
	fx.Reply = &r
	switch in := in.(type) {
	case policy.Set:
		r.document = l.core.Document()
	case policy.Yield:
	case policy.Tick:
		l.continueWriting()
		fx.Reply = nil
	case inspection:
		in()
	case catchUp:
		for _, change := range l.poll() {
			fx.Send = append(fx.Send, l.feed(now, change.(policy.Input))...)
		}
		r.endpoints = l.core.Held(l.Name)
		r.guarded = l.doc != nil || len(l.claims.holders) > 0
	case statusQuestion:
		r.status = l.Show()
	case testQuestion:
		r.verdict, r.err = l.test(in)
	default:
		fx.Reply = nil
	}
	l.beginFences()
	switch in.(type) {
	case policy.Set, policy.Yield, catchUp:
		r.written = l.writing.done
	}
	l.waiting = slices.DeleteFunc(l.waiting, func(ended func() bool) bool { return ended() })
	return fx
}

// runDue runs the periodic work whose deadline has passed.
func (l *Enforcer) runDue(now time.Time) {
	if !l.due.save.IsZero() && now.After(l.due.save) {
		l.save()
	}
	if !l.due.retry.IsZero() && now.After(l.due.retry) && l.writing.done == nil {
		l.retry()
	}
	if !l.due.claims.IsZero() && now.After(l.due.claims) {
		l.dropClaims()
	}
	if !l.due.fence.IsZero() && now.After(l.due.fence) {
		l.retryFences()
	}
	if l.doc != nil && now.After(l.due.count) {
		l.Show()
	}
}

// feed passes an input to the core, applies the changes and returns the messages to send. It does not wait for the disk, because data from
// other hosts can be requested again.
func (l *Enforcer) feed(now time.Time, in policy.Input) []peer.SendMessage {
	had := l.core.Document()
	fx := l.core.Step(now, in)
	if d := fx.Save; d != nil {
		l.Store.Keep(savePolicy(*d))
		l.noteSaved(nil)
		l.current.Store(d)
		if !d.Same(&had) {
			l.applyDocument()
		} else {
			l.Show()
		}
		for _, c := range fx.Overruled {
			l.log.Warn("a policy command was overruled by a concurrent one; repeat it if it should apply",
				"overruled", l.command(c), "by", l.command(d.Command()))
		}
	}
	defer l.locateAll(in)
	changes := l.record(fx.Changes)
	if l.noteUncovered(in) && l.denies() {
		l.applyDocument()
	} else {
		l.enforceChanges(changes)
	}
	return fx.Send
}

func savePolicy(d policy.Document) store.Save {
	text, _ := json.Marshal(d) // cannot fail
	return store.Save{Key: keyPolicy, Value: text}
}

// remembers reports whether the endpoints of other peers are saved.
func (l *Enforcer) remembers() bool { return l.doc != nil || l.Remember }

// saveLater schedules the saving of a peer's endpoints.
func (l *Enforcer) saveLater(origin peer.Name) {
	l.dirty[origin] = true
	if l.due.save.IsZero() {
		l.due.save = time.Now().Add(policySaving)
	}
}

// save stores the endpoints of other peers, so that a restarted daemon does not block or omit them until it hears from these peers. It
// deletes those that are no longer kept up to date.
func (l *Enforcer) save() {
	l.due.save = time.Time{}
	var saves []store.Save
	for name := range l.dirty {
		s := store.Save{Key: policyOrigin + name.String()}
		if list := l.core.Endpoints(name); len(list) > 0 && l.remembers() {
			s.Value, _ = json.Marshal(savedOrigin{l.Table.Nickname(name), list}) // cannot fail
		}
		saves = append(saves, s)
	}
	l.Store.Keep(saves...)
	clear(l.dirty)
}

// pollMesh applies changed nicknames, and returns an input if the set of reachable peers has changed.
func (l *Enforcer) pollMesh() []any {
	v := l.Mesh.View.Load()
	now := v.Incarnations()
	var renamed []policy.Change
	for _, p := range v.Peers {
		if !l.Table.SetNickname(p.Name, p.Nickname) {
			continue
		}
		for k, e := range l.Table.All() {
			if k.Origin == p.Name {
				renamed = append(renamed, policy.Change{Origin: k.Origin, Endpoint: e})
			}
		}
	}
	l.changed(renamed)
	if maps.Equal(now, l.reported) {
		return nil
	}
	l.reported = now
	l.Table.SetReachable(now)
	return []any{policy.Reachable{Peers: now}}
}

// openEnforcer restores the saved policy and enforces it. It must be called before frames are forwarded.
func openEnforcer(host Config, log *slog.Logger) *Enforcer {
	self := host.Mesh.View.Load().Self
	l := &Enforcer{
		Config: host, log: log,
		core:      policy.New(policy.Config{Name: host.Name, Incarnation: self.Incarnation, Rand: cluster.NewRand(), Audited: audited}),
		outdated:  make(chan struct{}, 1),
		uncovered: map[string][]netip.Addr{},
		dirty:     map[peer.Name]bool{},
		user:      policyUser{counts: filter.NewCounts()},
		fences:    newFences(),
		opening:   true,
	}
	l.touched.all, l.touched.owners = true, map[string]bool{}
	was := l.load()
	l.loop = coreloop.New(driver{
		Step: l.step, Deadline: l.deadline, Look: l.poll, Tick: policy.Tick{},
		Message: func(from peer.Name, data []byte) any { return policy.Message{From: from, Data: data} },
	}, l.Mesh, peer.ChannelPolicy, l.Store)
	for _, r := range slices.Concat(l.pollMesh(), []any{policy.Own{Endpoints: l.own(nil)}, was}, l.pollClients()) {
		l.loop.Feed(r)
	}
	if was.Document.Version > 0 || len(l.Ends.Recorded(filter.LabelOut)) > 0 {
		l.fences.doubt()
	}
	l.current.Store(new(l.core.Document()))
	l.opening = false
	l.applyDocument()
	return l
}

// Listed returns the reachable hosts, each with whether the Table has all of its endpoints. It fails only if ctx ends.
func (l *Enforcer) Listed(ctx context.Context) (map[peer.Name]bool, error) {
	listed := map[peer.Name]bool{l.Name: true}
	_, err := l.ask(ctx, inspection(func() {
		for n := range l.reported {
			listed[n] = n == l.Name || l.core.Listed(n)
		}
	}))
	if err != nil {
		return nil, err
	}
	return listed, nil
}

// Wake makes the loop read the clients again.
func (l *Enforcer) Wake() { l.loop.Wake() }

// poll applies changes of the clients, and returns inputs for changes of the mesh, the kernel path and this host's endpoints.
func (l *Enforcer) poll() []any {
	all := append(l.pollClients(), l.pollMesh()...)
	if now := l.Mesh.Carried(); !maps.Equal(now, l.carried) {
		l.carried, all = now, append(all, policy.Carried{Peers: now})
	}
	gone := slices.DeleteFunc(slices.Clone(l.Mesh.View.Load().Gone), func(n peer.Name) bool {
		_, reachable := l.reported[n]
		_, carried := l.carried[n] // its frames may still arrive, and rules must match them
		return reachable || carried
	})
	if !slices.Equal(gone, l.gone) {
		l.Table.ForgetHosts(gone)
		l.gone, all = gone, append(all, policy.Gone{Peers: gone})
	}
	if owners := l.touched.take(); len(owners) > 0 {
		l.dropClaimsLater()
		l.applyStopped(owners)
		all = append(all, l.ownChanges(owners))
	}
	return all
}
