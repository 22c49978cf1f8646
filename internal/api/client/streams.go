package client

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/wire"
)

// Watch performs an operation whose reply lasts. It calls handle with each event, until ctx ends or handle fails. It returns ErrNotRunning
// when the daemon ends the reply.
func Watch[Q, E any](ctx context.Context, c *Client, op api.Op[Q, api.Events[E]], request Q, handle func(E) error) error {
	resp, err := c.open(ctx, op.Route, request)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, maxReply)
	for lines.Scan() {
		text, isData := bytes.CutPrefix(lines.Bytes(), []byte("data: "))
		var event E
		if !isData || json.Unmarshal(text, &event) != nil { // a daemon that dies leaves half a line
			continue
		}
		if err := handle(event); err != nil {
			return err
		}
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return fmt.Errorf("read the daemon's answer: %w", lines.Err())
	}
	return cmp.Or(ctx.Err(), ErrNotRunning)
}

// WatchSurvey is like Watch for api.WatchSurvey, but passes the whole survey after each change. show may keep it.
func (c *Client) WatchSurvey(ctx context.Context, show func(api.Survey) error) error {
	var survey api.Survey
	return Watch(ctx, c, api.WatchSurvey, api.None{}, func(u api.SurveyUpdate) error {
		survey = survey.With(u)
		return show(survey)
	})
}

// Capture performs api.Capture. It calls handle with each event, until the capture or ctx ends or handle fails. more reports whether
// further events have arrived already. Capture passes warnings to c.Warn.
func (c *Client) Capture(ctx context.Context, r api.CaptureRequest, handle func(e api.CaptureEvent, more bool) error) error {
	resp, err := c.open(ctx, api.Capture.Route, r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	for in := bufio.NewReaderSize(resp.Body, 64<<10); ; {
		e, err := api.ReadCaptureEvent(in)
		switch {
		case err != nil:
			return cmp.Or(ctx.Err(), errors.New("the capture has ended, because weave has stopped on this host"))
		case e.End && e.Warning != "":
			return errors.New(e.Warning)
		case e.End:
			return nil
		case e.Warning != "":
			c.warn(e.Warning)
		}
		if err := handle(e, in.Buffered() > 0); err != nil {
			return err
		}
	}
}

// Backup performs api.Backup, and writes the state to w.
func (c *Client) Backup(ctx context.Context, w io.Writer) error {
	resp, err := c.open(ctx, api.Backup.Route, api.None{})
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(w, resp.Body); err != nil {
		return fmt.Errorf("copy the daemon's state: %w", err)
	}
	return nil
}

// Stream is a connection to a port of a host on the network. Reads may come from a buffer.
type Stream struct {
	halfCloser        // not the socket itself, from which io.Copy would splice past the buffer
	To         string // the remote IP:PORT
	buffered   *bufio.Reader
}

type halfCloser interface {
	net.Conn
	CloseWrite() error
}

// Read implements io.Reader.
func (s *Stream) Read(b []byte) (int, error) { return s.buffered.Read(b) }

// Dial performs api.Dial.
func (c *Client) Dial(ctx context.Context, to api.DialRequest) (*Stream, error) {
	req, err := wire.NewRequest(ctx, api.Dial.Route, to)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", wire.UpgradeStream)
	conn, err := (&net.Dialer{Timeout: connectTimeout}).DialContext(ctx, "unix", c.path)
	if err != nil {
		return nil, explain(err)
	}
	s := &Stream{halfCloser: conn.(*net.UnixConn), buffered: bufio.NewReader(conn)}
	var resp *http.Response
	if err = req.Write(conn); err == nil {
		resp, err = http.ReadResponse(s.buffered, req)
	}
	if err == nil && resp.StatusCode != http.StatusSwitchingProtocols {
		err = refusal(resp)
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	s.To = resp.Header.Get(wire.HeaderAddress)
	return s, nil
}
