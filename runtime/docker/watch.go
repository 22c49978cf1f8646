package docker

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/client"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/enginelist"
)

var errTimeout = errors.New("the engine does not answer")

// changes maps the container events of Docker and of Podman's compatible API.
// See https://docs.docker.com/reference/cli/docker/system/events/.
var changes = map[events.Action]runtime.Change{
	events.ActionStart:   runtime.Started,
	events.ActionDie:     runtime.Died,
	"died":               runtime.Died,
	events.ActionDestroy: runtime.Removed,
	events.ActionRemove:  runtime.Removed,
	events.ActionRename:  runtime.Renamed,
}

// Watch implements runtime.Engine.
//
// Docker answers a request for events before it subscribes the client, so events in between would be lost. The request therefore sets
// "since" to the current time. Docker then replays the matching events among its last 256 and subscribes under the same lock. The clocks
// agree, because a usable engine runs on this host. An event from that interval may arrive twice, replayed and live.
//
// Docker drops events for a client that does not read for 100 ms; see runtime.Relay.
func (e *Engine) Watch(parent context.Context, out chan<- runtime.Event) error {
	ctx, cancel := context.WithCancelCause(parent)
	s, err := e.subscribe(ctx, cancel)
	if err == nil {
		err = runtime.Relay(ctx, s.Stream, s.event, out)
		cancel(nil)
		for range s.Ended { // wait for the library's goroutine
			continue
		}
		_ = s.api.Close()
	}
	cancel(nil)
	e.forget(nil) // the engine may have been replaced
	if parent.Err() != nil {
		return nil
	}
	return fmt.Errorf("%s: watch: %w", e.name, err)
}

// stream is the event stream of one Watch.
type stream struct {
	runtime.Stream[events.Message]
	api     *client.Client
	settled int64 // in Unix nanoseconds; later events cannot be duplicates
	seen    map[string]bool
}

// subscribe returns once the engine has accepted the request for events.
func (e *Engine) subscribe(ctx context.Context, cancel context.CancelCauseFunc) (*stream, error) {
	timer := time.AfterFunc(enginelist.CallTimeout, func() { cancel(errTimeout) })
	defer timer.Stop()
	var accepted atomic.Bool
	api, err := e.dial(ctx, client.WithHTTPResponseHook(func(r *http.Response) {
		if r.StatusCode == http.StatusOK && strings.HasSuffix(r.Request.URL.Path, "/events") {
			accepted.Store(true)
		}
	}))
	if err != nil {
		return nil, reason(ctx, err)
	}
	s := &stream{api: api, seen: map[string]bool{}}
	engine, err := api.ServerVersion(ctx, client.ServerVersionOptions{})
	if err == nil {
		got := api.Events(ctx, client.EventsListOptions{Since: stamp(time.Now()), Filters: filters()})
		if accepted.Load() {
			s.Stream = runtime.Stream[events.Message]{Version: engine.Version, Messages: got.Messages, Ended: got.Err}
			s.settled = time.Now().UnixNano()
			return s, nil
		}
		err = <-got.Err
	}
	_ = api.Close()
	return nil, reason(ctx, err)
}

// reason returns the cause of ctx if it has ended, and otherwise err.
func reason(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// stamp formats a time with nanoseconds for Docker's "since".
func stamp(t time.Time) string {
	return fmt.Sprintf("%d.%09d", t.Unix(), t.Nanosecond())
}

// networkChanges maps the events of networks.
var networkChanges = map[events.Action]runtime.Change{
	events.ActionConnect: runtime.Connected,
	events.ActionCreate:  runtime.NetworksChanged,
	events.ActionDestroy: runtime.NetworksChanged,
}

// builtin lists the engines' own network drivers. Their events are ignored, because every container start causes one.
var builtin = []string{"", "bridge", "host", "null", "none", "overlay", "macvlan", "ipvlan"}

func filters() client.Filters {
	f := client.Filters{}.Add("type", string(events.ContainerEventType), string(events.NetworkEventType))
	for action := range networkChanges {
		f.Add("event", string(action))
	}
	for action := range changes {
		f.Add("event", string(action))
	}
	return f
}

// event converts a message. It returns false for irrelevant messages and duplicates.
func (s *stream) event(m events.Message) (runtime.Event, bool) {
	change, known := changes[m.Action]
	id := m.Actor.ID
	if m.Type == events.NetworkEventType {
		if change, known = networkChanges[m.Action]; change == runtime.Connected {
			id = m.Actor.Attributes["container"]
		}
		known = known && !slices.Contains(builtin, m.Actor.Attributes["type"])
	} else if m.Type != events.ContainerEventType {
		known = false
	}
	if !known || id == "" {
		return runtime.Event{}, false
	}
	if m.TimeNano <= s.settled {
		key := strconv.FormatInt(m.TimeNano, 10) + string(m.Action) + id
		if s.seen[key] {
			return runtime.Event{}, false
		}
		s.seen[key] = true
	}
	return runtime.Event{Change: change, ID: id, OldName: strings.TrimPrefix(m.Actor.Attributes["oldName"], "/")}, true
}
