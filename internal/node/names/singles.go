package names

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"weave.example/weave/dns/single"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/coreloop"
	"weave.example/weave/internal/node/mesh"
	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
)

// singlePrefix begins the keys of claims in the state file. The name of their host follows it.
const singlePrefix = "dns/single/"

// Singles owns the single.Core, which knows the hosts of the services that run only once.
type Singles struct {
	*coreloop.Loop[single.Input, single.View, single.Reply]
	core     *single.Core
	mesh     *mesh.Loop
	reported map[peer.Name]uint64
	gone     []peer.Name
	changed  func()
}

// OpenSingles loads the saved claims. While the loop runs, it calls changed after each new view; changed must not block.
func OpenSingles(st *store.Store, m *mesh.Loop, changed func(), log *slog.Logger) *Singles {
	self := m.View.Load().Self
	s := &Singles{mesh: m, core: single.New(single.Config{
		Name: self.Name, Nickname: self.Nickname, Incarnation: self.Incarnation, Rand: coreloop.NewRand(), Ephemeral: self.Ephemeral > 0,
	})}
	for _, saved := range st.List(singlePrefix) {
		if err := s.core.Restore(saved.Value); err != nil {
			log.Warn("cannot restore a host's single services; they count again when that host reports them", "key", saved.Key, "err", err)
		}
	}
	s.Loop = coreloop.New(coreloop.Driver[single.Input, single.View, single.Reply]{
		Step: s.step, Deadline: s.core.Deadline, Look: s.look, Tick: single.Tick{},
		Message: func(from peer.Name, data []byte) single.Input { return single.Message{From: from, Data: data} },
		Refuse:  func(_ single.Reply, err error) single.Reply { return single.Reply{Err: err} },
	}, m, peer.ChannelSingles, st)
	s.Feed(single.Tick{}) // publishes the first view
	s.changed = changed
	return s
}

func (s *Singles) step(now time.Time, in single.Input) (out coreloop.Effects[single.View, single.Reply]) {
	fx := s.core.Step(now, in)
	out.Publish, out.Send, out.Reply = fx.Publish, fx.Send, fx.Reply
	for host, value := range fx.Save {
		out.Save = append(out.Save, store.Save{Key: singlePrefix + host.String(), Value: value})
	}
	if fx.Publish != nil && s.changed != nil {
		out.After = append(out.After, func(context.Context) { s.changed() })
	}
	return out
}

// look returns inputs for changes of the mesh's view.
func (s *Singles) look() (all []single.Input) {
	v := s.mesh.View.Load()
	if now := v.Incarnations(); !maps.Equal(now, s.reported) {
		s.reported, all = now, append(all, single.Reachable{Peers: now})
	}
	if !slices.Equal(v.Ended, s.gone) {
		s.gone, all = v.Ended, append(all, single.Gone{Hosts: v.Ended})
	}
	return all
}

// Claims returns the latest view. That of a nil Singles is empty.
func (s *Singles) Claims() *single.View {
	if s == nil {
		return &single.View{}
	}
	return s.View()
}

// Describe adds copies and split services to the host's problems.
func (s *Singles) Describe(_ context.Context, d *api.Description) {
	d.AddProblems(api.ProblemSingle, s.View().Problems()...)
}
