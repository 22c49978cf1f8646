package inventory

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/runtime"
)

// goneEngine is unreachable and counts the attempts to connect.
type goneEngine struct {
	runtime.Engine
	EngineHandler
	asked int
}

func (*goneEngine) Lost(context.Context, *Engine) {}

func (e *goneEngine) Watch(context.Context, chan<- runtime.Event) error {
	e.asked++
	return errors.New("nobody is there")
}

// An engine whose socket is gone may be restarting, so the first retries are quick.
func TestEngineThatStartsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		client := &goneEngine{}
		e := NewEngine(config.Engines[0], "unix:///nowhere/docker.sock", client, config.Config{}, slog.New(slog.DiscardHandler))
		e.Follow(ctx, client)
		if client.asked < 4 {
			t.Errorf("in two seconds it was looked for %d times", client.asked)
		}
	})
}

func TestEngineOverSSH(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		client := &goneEngine{}
		e := NewEngine(config.Engines[1], "ssh://core@localhost/s", client, config.Config{}, slog.New(slog.DiscardHandler))
		e.Follow(ctx, client)
		if client.asked > 80 {
			t.Errorf("%d logins in an hour, want about one a minute", client.asked)
		}
		if answers := e.Advice("web"); answers != "podman is not reachable: nobody is there" {
			t.Errorf("the user reads %q, want the reason", answers)
		}
	})
}

// Podman's containers join without its service, so that is a problem only if it listens and fails.
func TestOptionalServiceIsNoProblem(t *testing.T) {
	kind := config.Engine{Name: config.EnginePodman, NoService: func(string, string, bool) string { return "" }}
	socket := filepath.Join(t.TempDir(), "socket")
	e := NewEngine(kind, "unix://"+socket, nil, config.Config{}, slog.New(slog.DiscardHandler))
	check := func(state string, want int) {
		for _, version := range []string{"", "5.8.0"} {
			e.state.Store(&engineState{version: version})
			e.disconnected(os.ErrDeadlineExceeded)
			var d api.Description
			Engines{e}.Describe(&d, func(string) []string { return nil })
			if len(d.Problems) != want {
				t.Errorf("socket %s, last version %q: got %v, want %d problems", state, version, d.Problems, want)
			}
		}
	}
	check("missing", 0)
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: socket})
	if err != nil {
		t.Fatal(err)
	}
	check("listening", 1)
	e.auto = true
	check("of an engine that is not used", 0)
	e.auto = false
	l.SetUnlinkOnClose(false)
	l.Close()
	check("left behind", 0)
}
