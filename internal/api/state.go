package api

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
)

func (s *Server) addStateRoutes(mux *http.ServeMux) {
	if s.backends.States == nil {
		return
	}
	mux.HandleFunc("GET /backup", func(w http.ResponseWriter, _ *http.Request) {
		var state bytes.Buffer // buffered, so that a failure cannot look like a short backup
		if err := s.backends.States.Backup(&state); err != nil {
			fail(w, err)
			return
		}
		w.Header().Set("Content-Type", "application/octet-stream")
		_, _ = state.WriteTo(w)
	})
	mux.HandleFunc("POST /restart", func(w http.ResponseWriter, r *http.Request) {
		answerDone(w, nil, s.backends.States.Restart())
	})
}

// Backup writes a copy of the daemon's state.
func (c *Client) Backup(ctx context.Context, w io.Writer) error {
	body, err := c.open(ctx, http.MethodGet, "/backup", nil, nil)
	if err != nil {
		return err
	}
	defer body.Close()
	if _, err := io.Copy(w, body); err != nil {
		return fmt.Errorf("api: read the daemon's answer: %w", err)
	}
	return nil
}

// Restart restarts the daemon with a restored state.
func (c *Client) Restart(ctx context.Context) error {
	return errorOf(c.post(ctx, "/restart", nil))
}
