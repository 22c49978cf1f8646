package api

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

func (s *Server) addSurveyRoutes(mux router) {
	mux.Handle("GET /survey", func(r *http.Request) (response, error) {
		survey, err := s.backends.Surveyor.Survey(r.Context(), r.Form.Get("rates") == "true")
		return asJSON(survey, "\n"), err
	})
	mux.HandleFunc("GET /survey/events", s.surveyEvents)
}

// surveyEvents sends each SurveyUpdate as a server-sent event.
func (s *Server) surveyEvents(w http.ResponseWriter, r *http.Request) {
	ctx, out, done := s.stream(w, r, "text/event-stream")
	defer done()
	retry := "retry: 500\n" // milliseconds until a browser reconnects
	_ = s.backends.Surveyor.WatchSurvey(ctx, func(u SurveyUpdate) error {
		text, _ := json.Marshal(u) // plain data
		_, err := fmt.Fprintf(out, "%sdata: %s\n\n", retry, text)
		retry = ""
		return err
	})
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

// Survey fetches a survey of all hosts. See Surveyor.Survey.
func (c *Client) Survey(ctx context.Context, rates bool) (Survey, error) {
	return decode[Survey](c.do(ctx, http.MethodGet, "/survey", url.Values{"rates": {strconv.FormatBool(rates)}}))
}

// WatchSurvey calls show with the survey and again after each change, until ctx ends or show fails. It returns ErrNotRunning when the
// daemon stops. show may keep the survey.
func (c *Client) WatchSurvey(ctx context.Context, show func(Survey) error) error {
	body, err := c.open(ctx, http.MethodGet, "/survey/events", nil, nil)
	if err != nil {
		return err
	}
	defer body.Close()
	var survey Survey
	events := bufio.NewScanner(body)
	events.Buffer(nil, maxReply)
	for events.Scan() {
		text, isData := bytes.CutPrefix(events.Bytes(), []byte("data: "))
		var u SurveyUpdate
		if !isData || json.Unmarshal(text, &u) != nil { // a daemon that dies leaves half a line
			continue
		}
		survey = survey.With(u)
		if err := show(survey); err != nil {
			return err
		}
	}
	if errors.Is(events.Err(), bufio.ErrTooLong) {
		return fmt.Errorf("api: read the daemon's answer: %w", events.Err())
	}
	return cmp.Or(ctx.Err(), ErrNotRunning)
}

// With returns the survey after an update. It does not change s.
func (s Survey) With(u SurveyUpdate) Survey {
	replaced := map[string]bool{}
	for _, h := range u.Hosts {
		replaced[h.Name] = true
	}
	kept := slices.DeleteFunc(slices.Clone(s.Hosts), func(h Host) bool { return replaced[h.Name] || slices.Contains(u.Gone, h.Name) })
	s.Self, s.Hosts = u.Self, append(kept, u.Hosts...)
	slices.SortFunc(s.Hosts, func(a, b Host) int { return strings.Compare(a.Name, b.Name) })
	if u.Catalogue != nil {
		s.Catalogue = *u.Catalogue
	}
	return s
}
