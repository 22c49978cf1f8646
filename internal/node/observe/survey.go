package observe

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/cluster/calls"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/peer"
)

const (
	maxDescription = 8 << 20         // bytes of one host's
	maxAsking      = 8               // surveys that run at once; each reader of the page can ask for one
	patience       = 3 * time.Second // for a host's first answer
)

// SurveyConfig holds the dependencies of a Survey.
type SurveyConfig struct {
	Calls *calls.Calls
	View  func() *peer.View
	// Describe returns this host's description without rates. The caller may change it.
	Describe func(context.Context) api.Host
	// Count reads the counters. Those of the kernel path run only between a call of Meter and a call of its result.
	Count     func() Counts
	Meter     func() (stop func())
	Catalogue func() api.Catalogue
	// Members returns the nicknames of hosts that belong to the network even while they are not reachable.
	Members func() map[peer.Name]string
	// Announced returns another host's containers without asking it. It must know them for a moment after the host is lost.
	Announced func(context.Context, peer.Name) []api.Interface
}

// Survey describes the whole network, and this host to others.
type Survey struct {
	SurveyConfig
	changes signals // of this host's description
	views   signals // of the mesh's view
	asking  chan struct{}
	roster  roster

	mu    sync.Mutex
	board *board // nil while nobody watches
}

// newSurvey returns the survey of a host and registers its method.
func newSurvey(host SurveyConfig) *Survey {
	s := &Survey{SurveyConfig: host, asking: make(chan struct{}, maxAsking), roster: roster{hosts: map[peer.Name]*entry{}}}
	host.Calls.Handle(method, s.describe)
	return s
}

// Changed reports that this host's containers or names have changed. It does not block.
func (s *Survey) Changed() { s.changes.send() }

// ViewChanged reports that the mesh has a new view. It does not block.
func (s *Survey) ViewChanged(*peer.View) { s.views.send() }

// Operations returns the operations of the survey.
func (s *Survey) Operations() []api.Handler {
	return []api.Handler{
		api.GetSurvey.By(func(ctx context.Context, q api.SurveyRequest) (api.Survey, error) { return s.Survey(ctx, q.Rates) }),
		api.Value(api.WatchSurvey, func() api.Events[api.SurveyUpdate] { return s.WatchSurvey }),
	}
}

// Survey implements api.GetSurvey.
func (s *Survey) Survey(ctx context.Context, rates bool) (api.Survey, error) {
	select {
	case s.asking <- struct{}{}:
		defer func() { <-s.asking }()
	case <-ctx.Done():
		return api.Survey{}, ctx.Err()
	}
	limit := patience
	if rates {
		limit += firstRates
	}
	asked, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	v, absent := s.review(asked)
	out := api.Survey{Self: v.Self.Name.String(), Hosts: make([]api.Host, len(v.Peers)), Catalogue: s.Catalogue()}
	var all sync.WaitGroup
	for i, p := range v.Peers {
		all.Go(func() {
			err := s.read(asked, p, request{Once: true, Rates: rates}, func(h api.Host) { out.Hosts[i] = h })
			if out.Hosts[i].Name == "" {
				out.Hosts[i] = s.silent(ctx, p, err, time.Time{})
			}
		})
	}
	all.Wait()
	return out.With(api.SurveyUpdate{Self: out.Self, Hosts: slices.Collect(maps.Values(absent))}), ctx.Err()
}

// read passes a host's descriptions to take, and returns why they ended.
func (s *Survey) read(ctx context.Context, p *peer.PeerView, req request, take func(api.Host)) error {
	text, _ := json.Marshal(req) // plain data
	hold := calls.DefaultHold
	if !req.Once {
		hold += 3 * s.interval(p.Name, 0) // its rows are not known yet
	}
	r := s.Calls.Open(ctx, p.Name, method, text, hold)
	defer r.Close()
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxDescription)
	for lines.Scan() {
		var h api.Host
		if err := json.Unmarshal(lines.Bytes(), &h); err != nil {
			if lines.Err() != nil { // the line is cut short
				break
			}
			return fmt.Errorf("%s sends a description that this host cannot read: %w", named(p).Label(), err)
		}
		h.Name, h.NickName = p.Name.String(), p.Nickname // a host speaks only for itself
		h.Ephemeral = p.Ephemeral > 0
		h.Links = s.roster.attribute(p.Name, h.Links)
		take(h)
	}
	if err := lines.Err(); err != nil && ctx.Err() == nil {
		return err
	}
	return fmt.Errorf("%s %w", named(p).Label(), calls.ErrSilent)
}

func named(p *peer.PeerView) api.Host {
	return api.Host{Name: p.Name.String(), NickName: p.Nickname, Ephemeral: p.Ephemeral > 0}
}

// silent returns the entry of a host that has not described itself since a time, which may be zero.
func (s *Survey) silent(ctx context.Context, p *peer.PeerView, why error, since time.Time) api.Host {
	h := named(p)
	h.Silent, h.Down = why.Error(), calls.IsDown(why)
	if h.Down {
		h.Since, h.LastContainers = since, s.announced(ctx, p.Name)
	}
	return h
}

// signals wakes any number of goroutines. Signals are coalesced.
type signals struct {
	mu sync.Mutex
	to map[chan struct{}]bool
}

func (s *signals) subscribe() (signal <-chan struct{}, stop func()) {
	ch := make(chan struct{}, 1)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.to == nil {
		s.to = map[chan struct{}]bool{}
	}
	s.to[ch] = true
	return ch, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.to, ch)
	}
}

func (s *signals) send() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ch := range s.to {
		queue.Wake(ch)
	}
}
