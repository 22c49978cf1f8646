package node

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/part"
	"weave.example/weave/internal/store"
)

// loopbackConfig returns the configuration of a user's daemon on a free port of the loopback address.
func loopbackConfig(t *testing.T) config.Config {
	t.Helper()
	free, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer free.Close()
	at, dir := free.Addr().(*net.TCPAddr).AddrPort(), t.TempDir()
	return config.Config{
		Rootless: true, Host: at.Addr(), Port: int(at.Port()), Log: slog.New(slog.DiscardHandler),
		Paths: config.Paths{State: filepath.Join(dir, "state"), Run: filepath.Join(dir, "run")},
	}
}

// failingConfig is like loopbackConfig, but its UDP port is taken. Run therefore fails, at the latest, before it creates any interface.
func failingConfig(t *testing.T) config.Config {
	t.Helper()
	cfg := loopbackConfig(t)
	if taken, err := net.ListenUDP("udp4", net.UDPAddrFromAddrPort(netip.AddrPortFrom(cfg.Host, uint16(cfg.Port)))); err == nil {
		t.Cleanup(func() { taken.Close() })
	}
	return cfg
}

// wantStep checks that err starts with the name of a step and contains the text of its cause.
func wantStep(t *testing.T, err error, step, cause string) {
	t.Helper()
	if err == nil || !strings.HasPrefix(err.Error(), step+": ") || !strings.Contains(err.Error(), cause) {
		t.Fatalf("got %v, want %q with %q", err, step+": …", cause)
	}
}

// An error of the start names the step that failed, and keeps its cause for errors.Is and errors.As.
func TestStartErrorsNameTheStep(t *testing.T) {
	t.Run("directory", func(t *testing.T) {
		cfg := failingConfig(t)
		if err := os.WriteFile(cfg.Paths.Run, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		err := Run(t.Context(), cfg)
		wantStep(t, err, "create the directories", "not a directory")
		if at, ok := errors.AsType[*fs.PathError](err); !ok || at.Path != cfg.Paths.Run {
			t.Errorf("%v does not wrap the error for %s", err, cfg.Paths.Run)
		}
	})
	t.Run("state file", func(t *testing.T) {
		cfg := failingConfig(t)
		held, err := store.Open(cfg.Paths.Store())
		if err != nil {
			t.Fatal(err)
		}
		defer held.Close()
		err = Run(t.Context(), cfg)
		wantStep(t, err, "open the state file", "is in use by another weave")
		if !errors.Is(err, store.ErrInUse) {
			t.Errorf("%v does not wrap store.ErrInUse", err)
		}
	})
	t.Run("invitation", func(t *testing.T) {
		cfg := loopbackConfig(t)
		cfg.Invitation = "nonsense"
		wantStep(t, Run(t.Context(), cfg), "use the invitation", "")
	})
	t.Run("host", func(t *testing.T) {
		cfg := failingConfig(t)
		cfg.Host = netip.MustParseAddr("192.0.2.77")
		wantStep(t, Run(t.Context(), cfg), "open the data plane", "--host must be an address of this host")
	})
	t.Run("port", func(t *testing.T) {
		err := Run(t.Context(), failingConfig(t))
		wantStep(t, err, "open the data plane", "is another weave running?")
		if !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("%v does not wrap EADDRINUSE", err)
		}
	})
}

func TestLoopErrorsNameTheJob(t *testing.T) {
	var g errgroup.Group
	var p part.Part
	p.Loop(part.Decide, "watch the disk", func(context.Context) error { return nil })
	p.Loop(part.Decide, "serve names", func(context.Context) error { return net.ErrClosed })
	part.List{&p}.Run(t.Context(), &g, part.Carry, part.Answer)
	err := g.Wait()
	wantStep(t, err, "serve names", net.ErrClosed.Error())
	if !errors.Is(err, net.ErrClosed) {
		t.Errorf("%v does not wrap net.ErrClosed", err)
	}
}
