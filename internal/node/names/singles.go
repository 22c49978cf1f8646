package names

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"weave.example/weave/dns/single"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/cluster/coreloop"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/peer"
)

// singlePrefix begins the keys of claims in the state file. The name of their host follows it.
const singlePrefix = "dns/single/"

// Singles owns the single.Core, which knows the hosts of the services that run only once.
type Singles struct {
	*coreloop.Loop[single.Input, single.View, single.Reply]
	core     *single.Core
	mesh     *cluster.Mesh
	records  *inventory.Records
	present  []string
	reported map[peer.Name]uint64
	gone     []peer.Name
	changed  chan struct{} // has a value after a new view
	onChange []func()
}

// openSingles loads the saved claims.
func openSingles(st *store.Store, m *cluster.Mesh, records *inventory.Records, log *slog.Logger) *Singles {
	self := m.View.Load().Self
	s := &Singles{mesh: m, records: records, changed: make(chan struct{}, 1), core: single.New(single.Config{
		Name: self.Name, Nickname: self.Nickname, Incarnation: self.Incarnation, Rand: cluster.NewRand(), Ephemeral: self.Ephemeral > 0,
	})}
	for _, saved := range st.List(singlePrefix) {
		if err := s.core.Restore(saved.Value); err != nil {
			log.Warn("cannot restore a host's single services; they count again when that host reports them", "key", saved.Key, "err", err)
		}
	}
	had, booted := savedPeers(st)
	s.core.Await(func(n peer.Name) bool { return booted || slices.Contains(had, n) })
	s.Loop = coreloop.New(coreloop.Driver[single.Input, single.View, single.Reply]{
		Step: s.step, Deadline: s.core.Deadline, Look: s.look, Tick: single.Tick{},
		Message: func(from peer.Name, data []byte) single.Input { return single.Message{From: from, Data: data} },
		Refuse:  func(_ single.Reply, err error) single.Reply { return single.Reply{Err: err} },
	}, m, peer.ChannelSingles, st)
	s.present = s.projects()
	s.Feed(single.Present{Projects: s.present}) // publishes the first view
	records.OnChange(func(string) { s.Wake() })
	return s
}

func (s *Singles) step(now time.Time, in single.Input) (out coreloop.Effects[single.View, single.Reply]) {
	fx := s.core.Step(now, in)
	out.Publish = fx.Publish
	out.Send = fx.Send
	out.Reply = fx.Reply
	for host, value := range fx.Save {
		out.Save = append(out.Save, store.Save{Key: singlePrefix + host.String(), Value: value})
	}
	if fx.Publish != nil {
		out.After = append(out.After, func(context.Context) {
			queue.Wake(s.changed)
			for _, f := range s.onChange {
				f()
			}
		})
	}
	return out
}

// OnChange subscribes to new views. f must not block. OnChange must be called before Run.
func (s *Singles) OnChange(f func()) { s.onChange = append(s.onChange, f) }

// look returns inputs for changes of the mesh's view and of this host's projects.
func (s *Singles) look() (all []single.Input) {
	v := s.mesh.View.Load()
	if now := v.Incarnations(); !maps.Equal(now, s.reported) {
		s.reported = now
		all = append(all, single.Reachable{Peers: now})
	}
	if !slices.Equal(v.Ended, s.gone) {
		s.gone = v.Ended
		all = append(all, single.Gone{Hosts: v.Ended})
	}
	if now := s.projects(); !slices.Equal(now, s.present) {
		s.present = now
		all = append(all, single.Present{Projects: now})
	}
	return all
}

// projects returns the sorted projects of this host's containers. A record lasts until its container is removed.
func (s *Singles) projects() []string {
	all := map[string]bool{}
	for _, id := range s.records.IDs() {
		project := single.ProjectOf(s.records.Container(id).Service())
		all[project] = true
	}
	delete(all, "")
	return slices.Sorted(maps.Keys(all))
}

// Claims returns the latest view. That of a nil Singles is empty.
func (s *Singles) Claims() *single.View {
	if s == nil {
		return &single.View{}
	}
	return s.View()
}
