package addresses

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/cluster/coreloop"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/networks"
)

const savePrefix = "network/" // of records in the state file

// Catalogue owns networks.Core.
type Catalogue struct {
	*catalogueLoop
	core     *networks.Core
	self     peer.Name
	mesh     *cluster.Mesh
	store    *store.Store
	log      *slog.Logger
	reported map[peer.Name]networks.Peer
	carried  peer.Carried
	gone     []peer.Name
	faults   map[string]string            // already logged, by network ID
	warned   []string                     // the collisions that are already logged
	undo     []networks.Input             // removals of new networks that could not be saved
	sources  []func() []networks.Occupant // see AddOccupants
	frames   Frames

	mu        sync.Mutex
	uses      map[string]int // not yet passed to the core
	watchers  map[chan struct{}]bool
	locals    map[string][]networks.Local // by source
	newLocals bool                        // not yet passed to the core
	coming    map[*networks.Occupant]bool // see Occupy
}

type (
	catalogueLoop    = coreloop.Loop[networks.Input, networks.View, catalogueReply]
	catalogueDriver  = coreloop.Driver[networks.Input, networks.View, catalogueReply]
	catalogueEffects = coreloop.Effects[networks.View, catalogueReply]
)

// catalogueReply is a reply of the core. creates is set if it confirms a new network.
type catalogueReply struct {
	networks.Reply
	creates bool
}

// openCatalogue loads the saved networks and returns the Catalogue. It takes the host's identity from the mesh, and only the ranges from cfg.
func openCatalogue(cfg networks.Config, st *store.Store, m *cluster.Mesh, frames Frames, log *slog.Logger) *Catalogue {
	self := m.View.Load().Self
	cfg.Name = self.Name
	cfg.Nickname = self.Nickname
	cfg.Incarnation = self.Incarnation
	cfg.Rand = cluster.NewRand()
	l := &Catalogue{
		core: networks.New(cfg), self: self.Name, mesh: m, store: st, frames: frames, log: log, locals: map[string][]networks.Local{},
		faults: map[string]string{}, uses: map[string]int{}, watchers: map[chan struct{}]bool{}, coming: map[*networks.Occupant]bool{},
	}
	for _, s := range st.List(savePrefix) {
		if err := l.core.Restore(s.Value); err != nil {
			log.Warn("cannot restore a saved network; other hosts may still have it", "key", s.Key, "err", err)
		}
	}
	l.catalogueLoop = coreloop.New(catalogueDriver{
		Step: l.step, Deadline: l.core.Deadline, Look: l.poll, Tick: networks.Tick{}, Refuse: l.refuse,
		SendsUnsaved: true, // other hosts exchange no frames with one whose occupants they lack
		Message:      func(from peer.Name, data []byte) networks.Input { return networks.Message{From: from, Data: data} },
		Cancel:       func(uint64) networks.Input { return networks.Tick{} }, // the core has replied by then; Create undoes the request
	}, m, peer.ChannelNetworks, st)
	l.Feed(l.recall()) // publishes the first view
	return l
}

func (l *Catalogue) step(now time.Time, in networks.Input) catalogueEffects {
	fx := l.core.Step(now, in)
	out := catalogueEffects{Publish: fx.Publish, Send: fx.Send}
	for _, s := range fx.Save {
		out.Save = append(out.Save, store.Save{Key: savePrefix + s.ID, Value: s.Value})
	}
	if fx.Reply != nil {
		_, creates := in.(networks.Create)
		out.Reply = &catalogueReply{*fx.Reply, creates && fx.Reply.Fault == "" && !fx.Reply.Joined}
	}
	if fx.Publish != nil {
		out.After = append(out.After, func(context.Context) { l.published(fx.Publish) })
	}
	return out
}

// refuse handles a failed save: it turns the reply for a new network into an error and schedules the network's removal.
func (l *Catalogue) refuse(r catalogueReply, err error) catalogueReply {
	if !r.creates {
		return r
	}
	l.undo = append(l.undo, networks.Remove{ID: r.Network.ID, Engine: r.Network.Engine})
	l.Wake()
	return catalogueReply{Fault: fmt.Sprint("the network was not created: ", err)}
}

// poll returns inputs for what has changed: occupants, peers, the kernel path, networks to remove, numbers of containers and local subnets.
func (l *Catalogue) poll() (out []networks.Input) {
	out = append(out, l.pollOccupants()) // first, see networks.Occupy; the log ignores an equal list
	v := l.mesh.View.Load()
	now := map[peer.Name]networks.Peer{}
	for _, p := range v.Peers {
		if !p.Outdated {
			now[p.Name] = networks.Peer{Incarnation: p.Incarnation, Nickname: p.Nickname}
		}
	}
	if !maps.Equal(now, l.reported) {
		l.reported = now
		out = append(out, networks.Reachable{Peers: now})
	}
	if now := l.mesh.Carried(); !maps.Equal(now, l.carried) {
		l.carried = now
		out = append(out, networks.Carried{Peers: now})
	}
	if !slices.Equal(v.Gone, l.gone) {
		l.gone = v.Gone
		out = append(out, networks.Gone{Peers: v.Gone})
	}
	out = append(out, l.undo...)
	l.undo = nil
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, n := range l.uses {
		out = append(out, networks.Use{ID: id, Containers: n})
	}
	clear(l.uses)
	if l.newLocals {
		l.newLocals = false
		out = append(out, networks.Locals{List: l.allLocals()})
	}
	return out
}

// published passes on the agreed segments, logs new faults and collisions, and wakes the watchers.
func (l *Catalogue) published(v *networks.View) {
	l.frames.Agree(v.Agreed, v.Disputed())
	faults := map[string]string{}
	for _, s := range v.Networks {
		if s.Fault == "" {
			continue
		}
		faults[s.ID] = s.Fault
		if l.faults[s.ID] == "" {
			l.log.Warn("a network has a conflict and should not be used", "name", s.Name, "id", s.ID, "reason", s.Fault)
		}
	}
	l.faults = faults
	l.logCollisions(v)
	l.mu.Lock()
	defer l.mu.Unlock()
	for ch := range l.watchers {
		queue.Wake(ch)
	}
}

// Create creates a network on all hosts, or joins the one with the same name if that has all requested properties. If ctx ends first, a
// network that was just created is removed again.
func (l *Catalogue) Create(ctx context.Context, c networks.Create) (n networks.Network, joined bool, err error) {
	r, err := l.ask(ctx, c)
	if err == nil && r.creates && ctx.Err() != nil { // the caller has given up
		err = errors.Join(ctx.Err(), l.Remove(context.WithoutCancel(ctx), r.Network.ID, r.Network.Engine))
	}
	if err != nil {
		return n, false, err
	}
	return r.Network, r.Joined, nil
}

// Remove ends an engine's wish for a network, and removes it on all hosts. It fails while any host wants it or has containers in it.
func (l *Catalogue) Remove(ctx context.Context, id, engine string) error {
	_, err := l.ask(ctx, networks.Remove{ID: id, Engine: engine})
	return err
}

// Want begins or ends an engine's wish for a network.
func (l *Catalogue) Want(ctx context.Context, id, engine string, wants bool) error {
	_, err := l.ask(ctx, networks.Want{ID: id, Engine: engine, Wants: wants})
	return err
}

// Self returns the name under which this host creates and uses networks.
func (l *Catalogue) Self() peer.Name { return l.self }

// List returns all networks, the oldest first.
func (l *Catalogue) List() networks.List { return l.View().Networks }

// Get returns the network with this ID or name, or nil.
func (l *Catalogue) Get(which string) *networks.Network { return l.List().Get(which) }

// Watch returns a channel that is signalled once at the start and whenever List changes. Signals are coalesced. stop ends them.
func (l *Catalogue) Watch() (changed <-chan struct{}, stop func()) {
	ch := make(chan struct{}, 1)
	queue.Wake(ch)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.watchers[ch] = true
	return ch, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.watchers, ch)
	}
}

// SetUse sets the number of containers that this host has in a network. After a start the number is zero.
func (l *Catalogue) SetUse(id string, containers int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.uses[id] = containers
	l.Wake()
}

// ask passes a request to the core and waits for the reply.
func (l *Catalogue) ask(ctx context.Context, in networks.Input) (catalogueReply, error) {
	r, err := l.Call(ctx, in)
	if err == nil && r.Fault != "" {
		err = api.Invalid(r.Fault)
	}
	return r, err
}

// ConflictRemedy ends the text of a network's fault.
const ConflictRemedy = "; stop or disconnect its containers, and remove it from each engine that still has it"

// DescribeConflicts adds a problem for each network that has a fault.
func (l *Catalogue) DescribeConflicts(d *api.Description) {
	for _, n := range l.List() {
		if n.Fault != "" {
			d.AddProblems(api.ProblemSubnet, fmt.Sprintf("the network %s that was created on %s starts no containers: %s%s", n.Name, n.Host, n.Fault, ConflictRemedy))
		}
	}
}

// Describe adds the networks to the host's description.
func (l *Catalogue) Describe(_ context.Context, d *api.Description) {
	l.describeCollisions(d)
	l.describeStrays(d)
	for _, n := range l.List() {
		d.AddProblems(api.ProblemOption, moreOpen(n)...)
	}
	if !d.Wants(api.WithCatalogue) {
		return
	}
	v := l.mesh.View.Load()
	catalogue := l.View()
	for _, s := range catalogue.Networks {
		one := api.NetworkStatus{Name: s.Name, Subnets: api.Texts(s.Prefixes()), Fault: s.Fault, Warning: catalogue.Collision(&s)}
		for name, count := range s.Use {
			one.Containers += count
			one.Hosts = append(one.Hosts, fmt.Sprintf("%s(%d)", nickname(v, name), count))
		}
		slices.Sort(one.Hosts)
		d.Networks = append(d.Networks, one)
	}
}
