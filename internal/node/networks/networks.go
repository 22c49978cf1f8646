package networks

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	mathrand "math/rand/v2"
	"sync"
	"time"

	"weave.example/weave/internal/node/coreloop"
	"weave.example/weave/internal/node/mesh"
	"weave.example/weave/internal/node/queue"
	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/networks"
)

const savePrefix = "network/" // of records in the state file

// Loop owns networks.Core.
type Loop struct {
	*loop
	core   *networks.Core
	mesh   *mesh.Loop
	log    *slog.Logger
	told   map[peer.Name]networks.Peer
	faults map[string]string // already logged, by network ID
	undo   []string          // IDs of new networks that could not be saved

	mu       sync.Mutex
	uses     map[string]int // not yet passed to the core
	watchers map[chan struct{}]bool
}

type (
	loop    = coreloop.Loop[input, networks.View, reply]
	driver  = coreloop.Driver[input, networks.View, reply]
	effects = coreloop.Effects[networks.View, reply]
)

// input is an input of the core, with its request ID if it is a request.
type input struct {
	networks.Input
	id uint64
}

// reply is a reply of the core. creates is set if it confirms a new network.
type reply struct {
	networks.Reply
	creates bool
}

// Open loads the saved networks and returns the Loop. It takes the host's identity from the mesh, and only the ranges from cfg.
func Open(cfg networks.Config, st *store.Store, m *mesh.Loop, log *slog.Logger) (*Loop, error) {
	v := m.View.Load()
	if v == nil {
		return nil, errors.New("networks: the mesh has no view of itself")
	}
	cfg.Name, cfg.Nickname, cfg.Incarnation = v.Self.Name, v.Self.Nickname, v.Self.Incarnation
	var seed [32]byte
	_, _ = rand.Read(seed[:]) // crypto/rand never fails
	cfg.Rand = mathrand.NewChaCha8(seed)
	l := &Loop{
		core: networks.New(cfg), mesh: m, log: log,
		faults: map[string]string{}, uses: map[string]int{}, watchers: map[chan struct{}]bool{},
	}
	saves, err := st.List(savePrefix)
	if err != nil {
		return nil, err
	}
	for _, s := range saves {
		if err := l.core.Restore(s.Value); err != nil {
			log.Warn("a saved network is not used; other hosts may have it", "key", s.Key, "err", err)
		}
	}
	tick := input{Input: networks.Tick{}}
	l.loop = coreloop.New(driver{
		Step: l.step, Deadline: l.core.Deadline, Look: l.look, Tick: tick, Refuse: l.refuse,
		Message: func(from peer.Name, data []byte) input { return input{Input: networks.Message{From: from, Data: data}} },
		Cancel:  func(uint64) input { return tick }, // the core has replied by then; Create undoes the request
	}, m, peer.ChannelNetworks, st)
	l.Feed(tick)
	return l, nil
}

func (l *Loop) step(now time.Time, in input) effects {
	fx := l.core.Step(now, in.Input)
	out := effects{Publish: fx.Publish}
	for _, s := range fx.Save {
		out.Save = append(out.Save, store.Save{Key: savePrefix + s.ID, Value: s.Value})
	}
	for _, s := range fx.Send {
		out.Send = append(out.Send, coreloop.Message(s))
	}
	if fx.Reply != nil {
		_, creates := in.Input.(networks.Create)
		r := reply{*fx.Reply, creates && fx.Reply.Fault == "" && !fx.Reply.Joined}
		out.Replies = append(out.Replies, coreloop.Answer[reply]{ID: in.id, Reply: r})
	}
	if fx.Publish != nil {
		out.After = append(out.After, func(context.Context) { l.published(fx.Publish) })
	}
	return out
}

// refuse handles a failed save: it turns the reply for a new network into an error and schedules the network's removal.
func (l *Loop) refuse(r reply, err error) reply {
	if !r.creates {
		return r
	}
	l.undo = append(l.undo, r.Network.ID)
	l.Wake()
	return reply{Reply: networks.Reply{Fault: fmt.Sprint("the network was not created: ", err)}}
}

// poll returns inputs for what has changed: reachable peers, networks to remove, and numbers of containers.
func (l *Loop) look() (out []input) {
	now := map[peer.Name]networks.Peer{}
	for _, p := range l.mesh.View.Load().Peers {
		now[p.Name] = networks.Peer{Incarnation: p.Incarnation, Nickname: p.Nickname}
	}
	if !maps.Equal(now, l.told) {
		l.told = now
		out = append(out, input{Input: networks.Reachable{Peers: now}})
	}
	for _, id := range l.undo {
		out = append(out, input{Input: networks.Remove{ID: id}})
	}
	l.undo = nil
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, n := range l.uses {
		out = append(out, input{Input: networks.Use{ID: id, Containers: n}})
	}
	clear(l.uses)
	return out
}

// published logs new faults and wakes the watchers.
func (l *Loop) published(v *networks.View) {
	faults := map[string]string{}
	for _, s := range v.Networks {
		if s.Fault == "" {
			continue
		}
		if faults[s.ID] = s.Fault; l.faults[s.ID] == "" {
			l.log.Warn("a network should not be used", "name", s.Name, "id", s.ID, "reason", s.Fault)
		}
	}
	l.faults = faults
	l.mu.Lock()
	defer l.mu.Unlock()
	for ch := range l.watchers {
		queue.Wake(ch)
	}
}
