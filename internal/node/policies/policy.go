package policies

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	mathrand "math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/coreloop"
	"weave.example/weave/internal/node/datapath"
	"weave.example/weave/internal/node/mesh"
	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/policy"
)

const (
	// keyPolicy is where the state file has the policy of the network, and
	// policyOrigin what of it has the endpoints of other peers.
	keyPolicy    = "policy/document"
	policyOrigin = "policy/origin/"

	policyRetry  = 5 * time.Second  // after it could not be enforced
	policySaving = 2 * time.Second  // after endpoints of others have changed
	policyCounts = 10 * time.Second // between looks at the counters

	policyWarning = time.Minute // between warnings of the same
)

// Loop owns policy.Core and what follows from it: who is meant, and what the
// kernel or the data plane holds frames against.
type Loop struct {
	Host
	loop    *loop
	core    *policy.Core
	log     *slog.Logger
	Shown   atomic.Pointer[api.PolicyStatus]
	touched touched
	doc     *filter.Document // nil: there is no policy
	fault   string           // why the policy is not enforced
	known   map[endKey]policy.Endpoint
	nicks   map[peer.Name]string
	told    map[peer.Name]uint64
	dirty   map[peer.Name]bool // endpoints that are not saved yet
	due     policyTimes
	user    policyUser
	meant   *filter.Members

	untracked struct { // as the counter was, and when there may be a warning again
		count uint64
		again time.Time
	}
}

// Host is what the loop has of its host.
type Host struct {
	Name      peer.Name
	Store     *store.Store
	Mesh      *mesh.Loop
	Bridge    *netlink.Host       // has the kernel enforce policies; nil: the data plane does
	Data      *datapath.Dataplane // of that case
	Ends      Endpoints
	HostIdent string // of the endpoint that is the host itself
}

// Endpoints tells what the host has on the network.
type Endpoints interface {
	Endpoints() []policy.Endpoint
	// Endpoint is one of them; it has no addresses if nothing is attached under that ident.
	Endpoint(ident string) policy.Endpoint
	Count() int
}

// endKey names an endpoint.
type endKey struct {
	origin peer.Name
	id     string
}

// policyTimes are when something is done again; zero: never.
type policyTimes struct{ save, retry, count time.Time }

// policyUser enforces where there is no bridge: in the data plane.
type policyUser struct {
	flows  *filter.Flows
	counts *filter.Counts
}

type (
	loop    = coreloop.Loop[request, struct{}, policyReply]
	driver  = coreloop.Driver[request, struct{}, policyReply]
	effects = coreloop.Effects[struct{}, policyReply]
)

// request is an input, or a question; without either it asks how the policy stands.
type request struct {
	id  uint64 // of the reply; 0: nobody waits for one
	in  policy.Input
	ask *policyQuestion
}

// policyQuestion asks what a packet would meet.
type policyQuestion struct{ from, to, service string }

type policyReply struct {
	status  api.PolicyStatus
	verdict api.PolicyVerdict
	err     error
}

// savedPolicy is the document as the state file has it, savedOrigin another peer's
// endpoints.
type savedPolicy struct{ policy.Document }

type savedOrigin struct {
	Nickname  string
	Endpoints []policy.Endpoint
}

func (l *Loop) recall() (policy.Recall, error) {
	was := policy.Recall{Origins: map[peer.Name][]policy.Endpoint{}}
	text, ok, err := l.Store.Get(keyPolicy)
	if err != nil {
		return was, err
	}
	var doc savedPolicy
	if ok && json.Unmarshal(text, &doc) != nil {
		l.log.Warn("the policy in the state file is unreadable and forgotten; other hosts may have it")
	}
	was.Document = doc.Document
	saves, err := l.Store.List(policyOrigin)
	if err != nil {
		return was, err
	}
	for _, s := range saves {
		name, err := peer.ParseName(strings.TrimPrefix(s.Key, policyOrigin))
		var o savedOrigin
		if err != nil || json.Unmarshal(s.Value, &o) != nil {
			continue // it is told again
		}
		was.Origins[name], l.nicks[name] = o.Endpoints, o.Nickname
	}
	return was, nil
}

// Run works until ctx ends.
func (l *Loop) Run(ctx context.Context) error {
	defer l.save()
	l.Touch() // the first look is at everything
	return l.loop.Run(ctx)
}

// deadline is when something is to be done next.
func (l *Loop) deadline() time.Time {
	var first time.Time
	for _, t := range []time.Time{l.core.Deadline(), l.due.save, l.due.retry, l.due.count} {
		if !t.IsZero() && (first.IsZero() || t.Before(first)) {
			first = t
		}
	}
	return first
}

// step feeds the core, does what is due, and answers.
func (l *Loop) step(now time.Time, r request) effects {
	var fx effects
	var refused error
	if set, ok := r.in.(policy.Set); ok {
		fx, refused = l.set(now, set)
	} else if r.in != nil {
		fx = l.feed(now, r.in)
	}
	l.chores(now)
	if r.id != 0 {
		reply := l.answer(r)
		reply.err = errors.Join(refused, reply.err)
		fx.Replies = append(fx.Replies, coreloop.Answer[policyReply]{ID: r.id, Reply: reply})
	}
	return fx
}

// chores are what is due by the clock.
func (l *Loop) chores(now time.Time) {
	if !l.due.save.IsZero() && now.After(l.due.save) {
		l.save()
	}
	if !l.due.retry.IsZero() && now.After(l.due.retry) {
		l.adopt()
	}
	if l.doc != nil && now.After(l.due.count) {
		l.Show()
	}
}

// set makes a text the policy, if that can be saved: nobody hears of it before.
func (l *Loop) set(now time.Time, in policy.Set) (effects, error) {
	if err := l.Store.Update([]store.Save{savePolicy(l.core.Next(now, in.Text))}); err != nil {
		return effects{}, err
	}
	return l.feed(now, in), nil
}

// feed gives the core an input and has this host follow what comes of it. What other hosts told can be asked for again: it does
// without a disk.
func (l *Loop) feed(now time.Time, in policy.Input) effects {
	fx := l.core.Step(now, in)
	if fx.Save != nil {
		l.Store.Keep(savePolicy(*fx.Save))
		l.adopt()
	}
	l.changed(fx.Changes)
	var out effects
	for _, s := range fx.Send {
		out.Send = append(out.Send, coreloop.Message(s))
	}
	return out
}

func savePolicy(d policy.Document) store.Save {
	text, _ := json.Marshal(savedPolicy{d}) // plain data
	return store.Save{Key: keyPolicy, Value: text}
}

// save writes down the endpoints of others, so that a start of this daemon cuts
// nobody off while it has not heard of them yet.
func (l *Loop) save() {
	l.due.save = time.Time{}
	if l.doc == nil {
		return
	}
	var saves []store.Save
	for name := range l.dirty {
		s := store.Save{Key: policyOrigin + name.String()}
		if list := l.core.Endpoints(name); len(list) > 0 {
			s.Value, _ = json.Marshal(savedOrigin{l.nicks[name], list}) // plain data
		}
		saves = append(saves, s)
	}
	l.Store.Keep(saves...)
	clear(l.dirty)
}

// look follows the mesh, and what this host has on the network.
func (l *Loop) look() []request {
	all := l.lookAround()
	if l.touched.some() {
		all = append(all, request{in: l.ownChanges()})
	}
	return all
}

// lookAround follows the mesh: who can be reached, and who is called what.
func (l *Loop) lookAround() []request {
	v := l.Mesh.View.Load()
	if v == nil {
		return nil
	}
	now := make(map[peer.Name]uint64, len(v.Peers))
	var renamed []policy.Change
	for _, p := range v.Peers {
		now[p.Name] = p.Incarnation
		if l.nicks[p.Name] == p.Nickname {
			continue
		}
		l.nicks[p.Name] = p.Nickname
		for k, e := range l.known {
			if k.origin == p.Name {
				renamed = append(renamed, policy.Change{Origin: k.origin, Endpoint: e})
			}
		}
	}
	l.changed(renamed)
	if maps.Equal(now, l.told) {
		return nil
	}
	l.told = now
	return []request{{in: policy.Reachable{Peers: now}}}
}

// Open takes over the policy that was there before. It comes before frames
// move.
func Open(host Host, log *slog.Logger) (*Loop, error) {
	v := host.Mesh.View.Load()
	if v == nil {
		return nil, errors.New("policy: the mesh has no view of itself")
	}
	var seed [32]byte
	_, _ = rand.Read(seed[:]) // never fails, crypto/rand
	l := &Loop{
		Host: host, log: log,
		core:  policy.New(policy.Config{Name: host.Name, Incarnation: v.Self.Incarnation, Rand: mathrand.NewChaCha8(seed)}),
		known: map[endKey]policy.Endpoint{},
		nicks: map[peer.Name]string{},
		dirty: map[peer.Name]bool{},
		user:  policyUser{counts: filter.NewCounts()},
	}
	l.touched.all = true
	was, err := l.recall()
	if err != nil {
		return nil, err
	}
	l.loop = coreloop.New(driver{
		Step: l.step, Deadline: l.deadline, Look: l.look, Tick: request{in: policy.Tick{}},
		Message: func(from peer.Name, data []byte) request { return request{in: policy.Message{From: from, Data: data}} },
	}, l.Mesh, peer.ChannelPolicy, l.Store)
	for _, r := range append(l.lookAround(), request{in: policy.Own{Endpoints: l.Ends.Endpoints()}}, request{in: was}) {
		l.loop.Feed(r)
	}
	l.adopt()
	return l, nil
}
