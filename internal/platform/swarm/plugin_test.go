package swarm

import (
	"context"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"testing"
)

// daemon is a fake of the host's daemon.
type daemon struct {
	mu       sync.Mutex
	instance string
	launched int
	stopped  bool
}

func (d *daemon) plugin(t *testing.T, connected chan<- []string) (*Plugin, net.Listener) {
	l, err := net.Listen("unix", filepath.Join(t.TempDir(), "s"))
	if err != nil {
		t.Fatal(err)
	}
	return &Plugin{
		Instance: func(context.Context) string {
			d.mu.Lock()
			defer d.mu.Unlock()
			return d.instance
		},
		Launch: func(context.Context) (bool, error) {
			d.mu.Lock()
			defer d.mu.Unlock()
			d.launched++
			d.instance = "ours"
			return true, nil
		},
		Stop: func(context.Context) error {
			d.mu.Lock()
			defer d.mu.Unlock()
			d.stopped = true
			return nil
		},
		Managers: func(context.Context) ([]string, error) { return []string{"10.0.0.2", "10.0.0.1"}, nil },
		Connect: func(_ context.Context, peers []string) error {
			connected <- peers
			return nil
		},
		Log: slog.New(slog.DiscardHandler),
	}, l
}

// The plugin starts a daemon only if none runs. In both cases it connects the daemon to the swarm's managers.
func TestPlugin(t *testing.T) {
	for _, c := range []struct {
		name string
		had  string
		ours bool
	}{{"alone", "", true}, {"with the host's", "theirs", false}} {
		t.Run(c.name, func(t *testing.T) {
			d, connected := &daemon{instance: c.had}, make(chan []string, 1)
			p, l := d.plugin(t, connected)
			ctx, cancel := context.WithCancel(t.Context())
			ended := make(chan error, 1)
			go func() { ended <- p.Run(ctx, l) }()
			if got := <-connected; !slices.Equal(got, []string{"10.0.0.1", "10.0.0.2"}) {
				t.Errorf("connected to %v", got)
			}
			cancel()
			if err := <-ended; err != nil {
				t.Error(err)
			}
			if d.launched == 1 != c.ours || d.stopped != c.ours {
				t.Errorf("launched %d times, stopped: %v", d.launched, d.stopped)
			}
		})
	}
}
