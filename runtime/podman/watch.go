package podman

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"time"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/enginelist"
)

var errTimeout = errors.New("the service does not answer")

// changes maps libpod's container events.
// See https://docs.podman.io/en/latest/markdown/podman-events.1.html.
var changes = map[string]runtime.Change{
	"create": runtime.Created, "start": runtime.Started, "died": runtime.Died, "remove": runtime.Removed, "rename": runtime.Renamed,
	"health_status": runtime.HealthChanged, "pause": runtime.HealthChanged, "unpause": runtime.HealthChanged,
}

// message is an event of libpod, or the error that ends the stream.
type message struct {
	Type, Action string
	Actor        actor
	HealthStatus string
	Message      string `json:"message"`
}

// actor is the container of an event.
type actor struct {
	ID         string
	Attributes map[string]string // include its labels
}

// checks holds the last status of containers' health checks, by ID. Podman reports every run of a check.
type checks map[string]string

// event converts a message. It returns false for irrelevant messages, and for a check whose status has not changed.
func (last checks) event(m message) (runtime.Event, bool) {
	change, known := changes[m.Action]
	if m.HealthStatus == "" {
		delete(last, m.Actor.ID)
	} else if m.Action == "health_status" {
		known = last[m.Actor.ID] != m.HealthStatus
		last[m.Actor.ID] = m.HealthStatus
	}
	ev := runtime.Event{Change: change, ID: m.Actor.ID}
	if change == runtime.Created {
		ev.Service = runtime.Container{Labels: m.Actor.Attributes}.ReplicaOf()
	}
	return ev, known && m.Type == "container" && m.Actor.ID != ""
}

// Watch implements runtime.Engine.
//
// Podman answers a request for events before it starts to read them from its event file or the journal. The request therefore sets "since"
// to the current time, so that no event in between is lost. Podman polls the file, which can delay an event by 250 ms.
//
// A request for events would keep a service that is started on demand from exiting. Its events come from the command `podman events`.
func (e *Engine) Watch(ctx context.Context, out chan<- runtime.Event) error {
	defer e.Close() // the service may have been replaced
	return enginelist.Source[message]{Subscribe: e.subscribe, Event: checks{}.event, Timeout: errTimeout}.Watch(ctx, e.name, out)
}

func (e *Engine) subscribe(ctx context.Context) (none runtime.Stream[message], err error) {
	select {
	case <-e.refused: // of an earlier attempt
	default:
	}
	var engine struct{ Version string }
	if err := e.get(ctx, &engine, "/version", nil); err != nil {
		return none, err
	}
	since := time.Now().Format(time.RFC3339Nano)
	messages, ended := make(chan message), make(chan error, 1)
	stream := runtime.Stream[message]{Version: engine.Version, Messages: messages, Ended: ended}
	if e.onDemand(ctx) {
		go func() {
			defer close(ended)
			ended <- e.followOnDemand(ctx, since, messages)
		}()
		return stream, nil
	}
	body, err := e.openEvents(ctx, since)
	if err != nil {
		return none, err
	}
	go func() {
		defer close(ended)
		ended <- read(ctx, body, messages)
	}()
	return stream, nil
}

// openEvents requests the service's stream of events.
func (e *Engine) openEvents(ctx context.Context, since string) (io.ReadCloser, error) {
	const filters = `{"type":["container"],"event":["create","start","died","remove","rename","health_status","pause","unpause"]}`
	return e.open(ctx, http.MethodGet, "/events", url.Values{"stream": {"true"}, "since": {since}, "filters": {filters}})
}

// read forwards messages until the stream ends, closes it, and returns the reason.
func read(ctx context.Context, from io.ReadCloser, to chan<- message) error {
	defer from.Close()
	for dec := json.NewDecoder(from); ; {
		var m message
		if err := dec.Decode(&m); err != nil {
			return err
		}
		if m.Message != "" { // an error that occurred after the status was sent
			return errors.New(m.Message)
		}
		select {
		case to <- m:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
