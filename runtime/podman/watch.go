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
	"start": runtime.Started, "died": runtime.Died, "remove": runtime.Removed, "rename": runtime.Renamed,
}

// message is an event of libpod, or the error that ends the stream.
type message struct {
	Type, Action string
	Actor        struct{ ID string }
	Message      string `json:"message"`
}

func (m message) event() (runtime.Event, bool) {
	change, known := changes[m.Action]
	return runtime.Event{Change: change, ID: m.Actor.ID}, known && m.Type == "container" && m.Actor.ID != ""
}

// Watch implements runtime.Engine.
//
// Podman answers a request for events before it starts to read them from its event file or the journal. The request therefore sets "since"
// to the current time, so that no event in between is lost. Podman polls the file, which can delay an event by 250 ms.
func (e *Engine) Watch(ctx context.Context, out chan<- runtime.Event) error {
	defer e.Close() // the service may have been replaced
	return enginelist.Source[message]{Subscribe: e.subscribe, Event: message.event, Timeout: errTimeout}.Watch(ctx, e.name, out)
}

func (e *Engine) subscribe(ctx context.Context) (none runtime.Stream[message], err error) {
	var engine struct{ Version string }
	if err := e.get(ctx, &engine, "/version", nil); err != nil {
		return none, err
	}
	const filters = `{"type":["container"],"event":["start","died","remove","rename"]}`
	body, err := e.open(ctx, http.MethodGet, "/events", url.Values{
		"stream": {"true"}, "since": {time.Now().Format(time.RFC3339Nano)}, "filters": {filters},
	})
	if err != nil {
		return none, err
	}
	messages, ended := make(chan message), make(chan error, 1)
	go func() {
		defer close(ended)
		defer body.Close()
		ended <- read(ctx, body, messages)
	}()
	return runtime.Stream[message]{Version: engine.Version, Messages: messages, Ended: ended}, nil
}

// read forwards messages until the stream ends, and returns the reason.
func read(ctx context.Context, from io.Reader, to chan<- message) error {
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
