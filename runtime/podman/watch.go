package podman

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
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
func (e *Engine) Watch(parent context.Context, out chan<- runtime.Event) error {
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	version, body, err := e.subscribe(ctx, cancel)
	if err == nil {
		messages, ended := make(chan message), make(chan error, 1)
		go func() { ended <- read(ctx, body, messages); close(ended) }()
		s := runtime.Stream[message]{Version: version, Messages: messages, Ended: ended}
		err = runtime.Relay(ctx, s, message.event, out)
		cancel(nil)
		_ = body.Close()
		for range ended { // wait for the goroutine
			continue
		}
	}
	e.Close() // the service may have been replaced
	switch {
	case parent.Err() != nil:
		return nil
	case ctx.Err() != nil && errors.Is(err, context.Canceled):
		err = context.Cause(ctx)
	}
	return fmt.Errorf("%s: watch: %w", e.name, err)
}

// subscribe returns once the service has accepted the request for events.
func (e *Engine) subscribe(ctx context.Context, cancel context.CancelCauseFunc) (string, io.ReadCloser, error) {
	timer := time.AfterFunc(enginelist.CallTimeout, func() { cancel(errTimeout) })
	defer timer.Stop()
	var engine struct{ Version string }
	if err := e.get(ctx, &engine, "/version", nil); err != nil {
		return "", nil, err
	}
	const filters = `{"type":["container"],"event":["start","died","remove","rename"]}`
	body, err := e.open(ctx, http.MethodGet, "/events", url.Values{
		"stream": {"true"}, "since": {time.Now().Format(time.RFC3339Nano)}, "filters": {filters},
	})
	return engine.Version, body, err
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
