package api

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"time"
)

// Capturer captures packets on any host.
type Capturer interface {
	// Capture calls send with the events of a capture, until the capture or ctx ends or send fails. It does not call send if the capture
	// cannot start.
	Capture(ctx context.Context, r CaptureRequest, send func([]CaptureEvent) error) error
	// AllowCaptures lets other hosts capture on this one for a time from now. It replaces any earlier permission.
	AllowCaptures(time.Duration)
}

// MaxSnaplen is the number of bytes of a frame that Wireshark and tcpdump can read.
const MaxSnaplen = 256 << 10

// CaptureRequest says what to capture.
type CaptureRequest struct {
	Target   string        // a container as for Survey.FindContainer, a host, or "all"
	Filter   string        // in tcpdump's syntax
	Snaplen  int           // bytes to keep of each frame; 0: MaxSnaplen
	Duration time.Duration // 0: no limit
	BothEnds bool          // a packet between two captured interfaces appears at the receiver too
}

func (s *Server) addCaptureRoutes(mux router) {
	mux.HandleFunc("POST /capture", s.capture)
	mux.Handle("POST /capture/allow", func(r *http.Request) (response, error) {
		d, err := time.ParseDuration(r.Form.Get("for"))
		if err != nil || d < 0 {
			return response{}, BadRequest("'for' should be a time such as 30m, or 0")
		}
		s.backends.Capturer.AllowCaptures(d)
		return noContent, nil
	})
}

// capture streams the events of a capture. The last one has End set.
func (s *Server) capture(w http.ResponseWriter, r *http.Request) {
	var req CaptureRequest
	if text, err := io.ReadAll(r.Body); err != nil || json.Unmarshal(text, &req) != nil {
		fail(w, BadRequest("cannot decode the request"))
		return
	}
	ctx, _, done := s.stream(w, r, "application/octet-stream")
	defer done()
	// A reader may pause for any time, so only the end of ctx interrupts a write.
	control := http.NewResponseController(w)
	defer context.AfterFunc(ctx, func() { _ = control.SetWriteDeadline(time.Now()) })()
	started := false
	send := func(events []CaptureEvent) error {
		started = true
		return cmp.Or(WriteCaptureEvents(w, events...), control.Flush())
	}
	switch err := s.backends.Capturer.Capture(ctx, req, send); {
	case err == nil:
		_ = send([]CaptureEvent{{End: true}})
	case ctx.Err() != nil && started: // the daemon stops, or the client has left
	case started:
		_ = send([]CaptureEvent{{End: true, Warning: err.Error()}})
	default:
		fail(w, err)
	}
}

// Capture calls handle with each event of a capture, until the capture or ctx ends or handle fails. more reports whether further events
// have arrived already. Capture passes warnings to c.Warn.
func (c *Client) Capture(ctx context.Context, r CaptureRequest, handle func(e CaptureEvent, more bool) error) error {
	text, _ := json.Marshal(r) // plain data
	body, err := c.open(ctx, http.MethodPost, "/capture", http.Header{"Content-Type": {typeJSON}}, bytes.NewReader(text))
	if err != nil {
		return err
	}
	defer body.Close()
	for in := bufio.NewReaderSize(body, 64<<10); ; {
		e, err := ReadCaptureEvent(in)
		switch {
		case err != nil:
			return cmp.Or(ctx.Err(), errors.New("the capture has ended, because weave has stopped on this host"))
		case e.End && e.Warning != "":
			return errors.New(e.Warning)
		case e.End:
			return nil
		case e.Warning != "" && c.Warn != nil:
			c.Warn(e.Warning)
		}
		if err := handle(e, in.Buffered() > 0); err != nil {
			return err
		}
	}
}

// AllowCaptures calls Capturer.AllowCaptures.
func (c *Client) AllowCaptures(ctx context.Context, d time.Duration) error {
	return errorOf(c.post(ctx, "/capture/allow", url.Values{"for": {d.String()}}))
}
