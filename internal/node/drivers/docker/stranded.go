package docker

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/queue"
	dockerd "weave.example/weave/runtime/docker"
	"weave.example/weave/runtime/plugin"
)

const (
	// The pause between two rounds of starts doubles from startRetryMin to startRetryMax.
	startRetryMin = time.Second
	startRetryMax = 30 * time.Second
	// strandedPrefix begins the keys of stranded containers in the state file. The container's ID follows it.
	strandedPrefix = "docker/stranded/"
)

// needsOther lists parts of Docker's errors for a container that shares a namespace with a stopped one, or is linked to it.
var needsOther = []string{"non running container", "is not running"}

// A starter is the part of Docker that stranded uses.
type starter interface {
	Failures(ctx context.Context) ([]dockerd.Failure, error)
	Start(ctx context.Context, ref string) error
}

// stranded starts the containers that Docker could not restart because of weave. Docker does not retry, so stranded does until the
// container runs, is removed or loses its restart policy. It saves the containers, because a later error replaces the one that names weave.
type stranded struct {
	store   *store.Store
	log     *slog.Logger
	texts   []string      // parts of the errors that are weave's fault; Docker's record of a failure is only text
	refused chan struct{} // has a value after the driver has failed a call

	mu    sync.Mutex
	taken map[string]dockerd.Failure // by ID
	fresh sync.Map                   // the IDs of those that only wait for their first attempt
}

func newStranded(st *store.Store, drivers []string, log *slog.Logger) *stranded {
	s := &stranded{store: st, log: log, refused: make(chan struct{}, 1), taken: map[string]dockerd.Failure{}, texts: []string{
		plugin.TextAbsent, plugin.TextSlow, errStartsAlone.Error(), addresses.TextNoAddress, addresses.TextNoClaim, store.ErrSlow.Error(),
		api.ErrUnenforced.Error(), textRepeats, addresses.TextOwned, addresses.TextTaken, addresses.TextBypassed, errNoAPI.Error(),
	}}
	for _, driver := range drivers {
		s.texts = append(s.texts, "plugin "+strconv.Quote(driver), driver+".sock")
	}
	store.Load(st, strandedPrefix, func(id string, f dockerd.Failure) bool {
		s.taken[id] = f
		return true
	})
	return s
}

// suspect reports that Docker may be about to give up on a container.
func (s *stranded) suspect() { queue.Wake(s.refused) }

// watch runs rounds until ctx ends. They begin when Docker connects, after a refusal, and after a stall of this process. They go on while
// containers are left, and for a while anyway, because Docker records a failure some time after its cause.
func (s *stranded) watch(ctx context.Context, engine starter, connects <-chan struct{}) {
	tick := time.NewTicker(plugin.StallTimeout / 2)
	defer tick.Stop()
	var next <-chan time.Time
	pause := startRetryMin
	for last := time.Now(); ; last = time.Now() {
		select {
		case <-ctx.Done():
			return
		case <-connects:
			pause = startRetryMin
		case <-s.refused:
			if next == nil || pause > startRetryMin && len(s.list()) == 0 { // otherwise a round is near, or has caused the refusal
				pause, next = startRetryMin, time.After(startRetryMin)
			}
			continue
		case <-tick.C:
			if time.Since(last) < plugin.StallTimeout {
				continue
			}
			pause = startRetryMin
		case <-next:
		}
		waited := len(s.list())
		err := s.round(ctx, engine)
		if err != nil && ctx.Err() == nil {
			s.log.Debug("cannot look for containers that Docker could not restart; trying again", "err", err)
		}
		if next = nil; err != nil || pause < startRetryMax || waited+len(s.list()) > 0 {
			next = time.After(pause)
		}
		pause = min(2*pause, startRetryMax)
	}
}

// round starts the stranded containers once, and then those that depend on them.
func (s *stranded) round(ctx context.Context, engine starter) error {
	all, err := engine.Failures(ctx)
	if err != nil {
		return err
	}
	had := s.list()
	var due, dependent []dockerd.Failure
	for _, f := range all {
		switch _, taken := had[f.ID]; {
		case mentions(f.Error, needsOther):
			dependent = append(dependent, f)
		case taken || mentions(f.Error, s.texts):
			due = append(due, f)
		}
	}
	if len(due) == 0 { // Take over no new dependents: weave has not stranded the containers that they need.
		dependent = slices.DeleteFunc(dependent, func(f dockerd.Failure) bool { _, taken := had[f.ID]; return !taken })
	}
	list := slices.Concat(due, dependent)
	for _, f := range list {
		if _, taken := had[f.ID]; !taken {
			s.log.Info("starting a container that Docker could not restart without weave", "container", f.Name)
			s.fresh.Store(f.ID, true)
			s.keep(f)
		}
		delete(had, f.ID)
	}
	for id := range had {
		s.drop(id)
	}
	for _, f := range list {
		switch err := engine.Start(ctx, f.ID); {
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil:
			s.drop(f.ID)
		case len(due) == 0 && mentions(err.Error(), needsOther):
			s.log.Warn("a container needs another that is stopped; start both with 'docker start'", "container", f.Name, "err", err)
			s.drop(f.ID)
		default:
			s.fresh.Delete(f.ID)
			if f.Error = strings.Replace(err.Error(), f.ID, f.Name, 1); s.keep(f) {
				s.log.Warn("cannot start a container with a restart policy; trying again", "container", f.Name, "err", err)
			}
		}
	}
	return nil
}

func mentions(text string, parts []string) bool {
	return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(text, part) })
}

// keep records a container, and reports whether that has changed anything.
func (s *stranded) keep(f dockerd.Failure) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.taken[f.ID] == f {
		return false
	}
	s.taken[f.ID] = f
	s.store.KeepJSON(strandedPrefix+f.ID, f)
	return true
}

func (s *stranded) drop(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.taken, id)
	s.fresh.Delete(id)
	s.store.Keep(store.Save{Key: strandedPrefix + id})
}

func (s *stranded) list() map[string]dockerd.Failure {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.taken)
}

// problems describes the containers that weave could not start either.
func (s *stranded) problems() (texts []string) {
	for id, f := range s.list() {
		if _, fresh := s.fresh.Load(id); fresh {
			continue
		}
		texts = append(texts, fmt.Sprintf("the container %s is down, and weave keeps trying to start it: %s; correct that, "+
			"or end the attempts with 'docker update --restart no %[1]s'", f.Name, f.Error))
	}
	slices.Sort(texts)
	return texts
}
