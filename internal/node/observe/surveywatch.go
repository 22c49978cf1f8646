package observe

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/peer"
)

const (
	// gather is how long a watcher's update waits for the descriptions of more hosts.
	gather = 50 * time.Millisecond
	// askAgain is the wait after a host's stream has failed.
	askAgain = time.Second
	// checkMembers is how often the members are read. A removal changes no view.
	checkMembers = 5 * time.Second
)

// board holds the latest description of each host while somebody watches.
type board struct {
	watchers int // guarded by Survey.mu
	stop     context.CancelFunc
	stopped  chan struct{}
	changes  signals

	mu    sync.Mutex
	hosts map[peer.Name]*api.Host // each is immutable, and replaced when it changes
}

// WatchSurvey implements api.WatchSurvey.
func (s *Survey) WatchSurvey(ctx context.Context, send func(api.SurveyUpdate) error) error {
	b := s.join()
	defer s.leave(b)
	changed, stop := b.changes.subscribe()
	defer stop()
	var sent map[peer.Name]*api.Host
	var catalogue *api.Catalogue
	for {
		pause(ctx, gather, changed)
		u := api.SurveyUpdate{Self: s.View().Self.Name.String()}
		hosts := b.snapshot()
		for _, name := range slices.SortedFunc(maps.Keys(hosts), peer.Name.Compare) {
			if hosts[name] != sent[name] {
				u.Hosts = append(u.Hosts, *hosts[name])
			}
		}
		for name := range sent {
			if hosts[name] == nil {
				u.Gone = append(u.Gone, name.String())
			}
		}
		if now := s.Catalogue(); !reflect.DeepEqual(&now, catalogue) { // checked each second, with this host's own rates
			u.Catalogue, catalogue = &now, &now
		}
		sent = hosts
		if err := send(u); err != nil {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// join returns the board. It starts one for the first watcher.
func (s *Survey) join() *board {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.board == nil {
		ctx, stop := context.WithCancel(context.Background())
		b := &board{stop: stop, stopped: make(chan struct{}), hosts: map[peer.Name]*api.Host{}}
		for _, p := range s.View().Peers {
			b.post(ctx, p.Name, named(p))
		}
		s.board = b
		go s.fill(ctx, b)
	}
	s.board.watchers++
	return s.board
}

// leave stops the board after its last watcher.
func (s *Survey) leave(b *board) {
	s.mu.Lock()
	b.watchers--
	last := b.watchers == 0
	if last {
		s.board = nil
	}
	s.mu.Unlock()
	if last {
		b.stop()
		<-b.stopped
	}
}

// fill follows each reachable host until ctx ends.
func (s *Survey) fill(ctx context.Context, b *board) {
	defer close(b.stopped)
	var all sync.WaitGroup
	defer all.Wait()
	changed, stop := s.views.subscribe()
	defer stop()
	type follower struct {
		incarnation uint64
		stop        context.CancelFunc
	}
	following := map[peer.Name]follower{}
	for ctx.Err() == nil {
		v, absent := s.review(ctx)
		for name, f := range following {
			if p := v.Peer(name); p == nil || p.Incarnation != f.incarnation {
				f.stop()
				delete(following, name)
			}
		}
		b.keep(v, absent)
		for _, p := range v.Peers {
			if _, is := following[p.Name]; !is {
				ctx, stop := context.WithCancel(ctx)
				following[p.Name] = follower{p.Incarnation, stop}
				all.Go(func() { s.follow(ctx, b, p) })
			}
		}
		select {
		case <-changed:
			pause(ctx, settle, changed)
		case <-time.After(checkMembers):
		case <-ctx.Done():
		}
	}
}

// follow posts one incarnation's descriptions until ctx ends.
func (s *Survey) follow(ctx context.Context, b *board, p *peer.PeerView) {
	var heard time.Time
	for ctx.Err() == nil {
		err := s.read(ctx, p, request{}, func(h api.Host) {
			heard = time.Now()
			b.post(ctx, p.Name, h)
		})
		b.post(ctx, p.Name, s.silent(ctx, p, err, heard))
		pause(ctx, askAgain, nil)
	}
}

// post replaces a host's description, unless ctx has ended: the host may be gone.
func (b *board) post(ctx context.Context, name peer.Name, h api.Host) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if ctx.Err() == nil {
		b.hosts[name] = &h
		b.changes.send()
	}
}

// keep removes the hosts that a view lacks, and posts the absent ones.
func (b *board) keep(v *peer.View, absent map[peer.Name]api.Host) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for name := range b.hosts {
		if _, stays := absent[name]; !stays && v.Peer(name) == nil {
			delete(b.hosts, name)
			b.changes.send()
		}
	}
	for name, h := range absent {
		if was := b.hosts[name]; was == nil || was.Silent != h.Silent {
			b.hosts[name] = &h
			b.changes.send()
		}
	}
}

func (b *board) snapshot() map[peer.Name]*api.Host {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.hosts)
}
