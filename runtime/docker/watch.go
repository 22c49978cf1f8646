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
	"syscall"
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
	events.ActionCreate:  runtime.Created,
	events.ActionStart:   runtime.Started,
	events.ActionDie:     runtime.Died,
	"died":               runtime.Died,
	events.ActionDestroy: runtime.Removed,
	events.ActionRemove:  runtime.Removed,
	events.ActionRename:  runtime.Renamed,

	events.ActionHealthStatus: runtime.HealthChanged,
	events.ActionPause:        runtime.HealthChanged,
	events.ActionUnPause:      runtime.HealthChanged,
	events.ActionKill:         runtime.Signalled,
}

// Watch implements runtime.Engine.
//
// Docker answers a request for events before it subscribes the client, so events in between would be lost. The request therefore sets
// "since" to the current time. Docker then replays the matching events among its last 256 and subscribes under the same lock. The clocks
// agree, because a usable engine runs on this host. An event from that interval may arrive twice, replayed and live.
//
// Docker drops events for a client that does not read for 100 ms; see runtime.Relay.
func (e *Engine) Watch(ctx context.Context, out chan<- runtime.Event) error {
	defer e.Close() // the engine may have been replaced
	s := &stream{engine: e, seen: map[string]bool{}}
	err := enginelist.Source[events.Message]{Subscribe: s.subscribe, Event: s.event, Timeout: errTimeout}.Watch(ctx, e.name, out)
	if s.api != nil {
		_ = s.api.Close()
	}
	return err
}

// stream is the event stream of one Watch.
type stream struct {
	engine  *Engine
	api     *client.Client // nil until subscribe has connected
	settled int64          // in Unix nanoseconds; later events cannot be duplicates
	seen    map[string]bool
}

func (s *stream) subscribe(ctx context.Context) (none runtime.Stream[events.Message], err error) {
	var accepted atomic.Bool
	s.api, err = s.engine.dial(ctx, client.WithHTTPResponseHook(func(r *http.Response) {
		if r.StatusCode == http.StatusOK && strings.HasSuffix(r.Request.URL.Path, "/events") {
			accepted.Store(true)
		}
	}))
	if err != nil {
		return none, err
	}
	engine, err := s.api.ServerVersion(ctx, client.ServerVersionOptions{})
	if err != nil {
		return none, err
	}
	now := time.Now()
	got := s.api.Events(ctx, client.EventsListOptions{Since: fmt.Sprintf("%d.%09d", now.Unix(), now.Nanosecond()), Filters: filters()})
	if !accepted.Load() {
		return none, <-got.Err
	}
	s.settled = time.Now().UnixNano()
	return runtime.Stream[events.Message]{Version: engine.Version, Messages: got.Messages, Ended: got.Err}, nil
}

// networkChanges maps the events of networks.
var networkChanges = map[events.Action]runtime.Change{
	events.ActionConnect:    runtime.Connected,
	events.ActionDisconnect: runtime.Disconnected,
	events.ActionCreate:     runtime.NetworksChanged,
	events.ActionDestroy:    runtime.NetworksChanged,
}

// builtin lists the engines' own network drivers.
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
	action, _, _ := strings.Cut(string(m.Action), ":") // as in "health_status: healthy"
	change, known := changes[events.Action(action)]
	id, network := m.Actor.ID, ""
	if m.Type == events.NetworkEventType {
		name, own := m.Actor.Attributes["name"], slices.Contains(builtin, m.Actor.Attributes["type"])
		userDefined := name != "" && !runtime.Predefined(name)
		switch change, known = networkChanges[m.Action]; change {
		case runtime.Connected:
			id, known = m.Actor.Attributes["container"], !own || userDefined
		case runtime.Disconnected:
			id, network, known = m.Actor.Attributes["container"], name, own && userDefined
		default:
			known = known && userDefined
		}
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
	if change == runtime.Signalled {
		signal := signalNumber(m.Actor.Attributes["signal"])
		return runtime.Event{Change: change, ID: id, Signal: signal, At: time.Unix(0, m.TimeNano)}, signal != 0 && signal != int(syscall.SIGKILL)
	}
	if change == runtime.Created { // the attributes include the labels
		return runtime.Event{Change: change, ID: id, Service: runtime.Container{Labels: m.Actor.Attributes}.ReplicaOf()}, true
	}
	return runtime.Event{Change: change, ID: id, Network: network, OldName: strings.TrimPrefix(m.Actor.Attributes["oldName"], "/")}, true
}
