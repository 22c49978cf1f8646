package server

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/wire"
)

const typeBytes = "application/octet-stream"

// events is a reply of the type api.Events.
type events interface {
	Each(ctx context.Context, send func(any) error) error
}

// sendEvents sends each event as a server-sent event with JSON.
func (s *Server) sendEvents(w http.ResponseWriter, r *http.Request, reply events) {
	ctx, out, done := s.stream(w, r, "text/event-stream")
	defer done()
	retry := "retry: 500\n" // milliseconds until a browser reconnects
	_ = reply.Each(ctx, func(event any) error {
		text, _ := json.Marshal(event) // plain data
		_, err := fmt.Fprintf(out, "%sdata: %s\n\n", retry, text)
		retry = ""
		return err
	})
}

// writeCapture streams the events of a capture in their own encoding. The last one has End set.
func (s *Server) writeCapture(w http.ResponseWriter, r *http.Request, _ api.CaptureRequest, capture api.Events[[]api.CaptureEvent]) {
	_, _ = io.Copy(io.Discard, r.Body) // net/http notices that a client has left only after the end of the body
	ctx, _, done := s.stream(w, r, typeBytes)
	defer done()
	// A reader may pause for any time, so only the end of ctx interrupts a write.
	control := http.NewResponseController(w)
	defer context.AfterFunc(ctx, func() { _ = control.SetWriteDeadline(time.Now()) })()
	started := false
	send := func(events []api.CaptureEvent) error {
		started = true
		return cmp.Or(api.WriteCaptureEvents(w, events...), control.Flush())
	}
	switch err := capture(ctx, send); {
	case err == nil:
		_ = send([]api.CaptureEvent{{End: true}})
	case ctx.Err() != nil && started: // the daemon stops, or the client has left
	case started:
		_ = send([]api.CaptureEvent{{End: true, Warning: err.Error()}})
	default:
		fail(w, err)
	}
}

// writeDial upgrades the request's connection and relays it to far.
func writeDial(w http.ResponseWriter, _ *http.Request, _ api.DialRequest, far net.Conn) {
	defer far.Close()
	w.Header().Set(wire.HeaderAddress, far.RemoteAddr().String())
	w.Header().Set("Connection", "Upgrade")
	w.Header().Set("Upgrade", wire.UpgradeStream)
	w.WriteHeader(http.StatusSwitchingProtocols)
	near, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer near.Close()
	_ = near.SetDeadline(time.Time{}) // clear the request's deadlines
	var ways sync.WaitGroup
	ways.Go(func() { pipe(far, buffered.Reader) })
	pipe(near, far)
	ways.Wait()
}

// needUpgrade refuses a request of Dial that cannot take the connection, before that is opened.
func needUpgrade(r *http.Request, _ *api.DialRequest) error {
	if r.Header.Get("Upgrade") != wire.UpgradeStream || accepts(r, wire.TypeReply) {
		return api.Invalid("the request needs the header 'Upgrade: " + wire.UpgradeStream + "'")
	}
	return nil
}

// stream prepares a response that lasts until the reader leaves or the server stops, which ends ctx. Each write to out is flushed. The
// caller must call done.
func (s *Server) stream(w http.ResponseWriter, r *http.Request, contentType string) (ctx context.Context, out io.Writer, done func()) {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("Cache-Control", "no-store")
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Time{}) // its expiry would end the request's context
	ctx, cancel := context.WithCancel(r.Context())
	release := context.AfterFunc(s.stopping, cancel)
	return ctx, flushed{w, control}, func() { release(); cancel() }
}

// flushed is a response that sends each write at once. It gives up on a reader that stops reading.
type flushed struct {
	w       io.Writer
	control *http.ResponseController
}

func (f flushed) Write(p []byte) (int, error) {
	_ = f.control.SetWriteDeadline(time.Now().Add(replyTimeout))
	defer f.control.SetWriteDeadline(time.Time{})
	n, err := f.w.Write(p)
	return n, cmp.Or(err, f.control.Flush())
}

// pipe copies until EOF and then closes the write side of to.
func pipe(to net.Conn, from io.Reader) {
	_, _ = io.Copy(to, from)
	if half, ok := to.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite()
	}
}
