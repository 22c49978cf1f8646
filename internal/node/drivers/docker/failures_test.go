package docker

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime"
)

// A refusingEngine creates no networks while refuses is set.
type refusingEngine struct {
	Engine
	refuses *atomic.Bool
}

func (e refusingEngine) CreateNetwork(ctx context.Context, n runtime.EngineNetwork) (string, error) {
	if e.refuses.Load() {
		return "", errors.New("no room")
	}
	return e.Engine.CreateNetwork(ctx, n)
}

// A sync that keeps failing is a failure while Docker is reachable. A single one is not.
func TestSyncFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := hosts(t)
		var refuses, away atomic.Bool
		board, log := failure.NewBoard(slog.New(slog.DiscardHandler))
		h.Nets.cfg.Log = log
		h.Nets.cfg.Engine = refusingEngine{h.docker, &refuses}
		h.Nets.cfg.Reachable = func() bool { return !away.Load() }
		refuses.Store(true)
		go func() { _ = h.Follow(t.Context()) }()
		after := func(d time.Duration, want string) {
			t.Helper()
			<-time.After(d)
			synctest.Wait()
			if got := strings.Join(board.Texts(), "\n"); got != want {
				t.Errorf("the failures are %q, want %q", got, want)
			}
		}
		after(0, "")
		after(retryDelay, textSync+": no room")
		away.Store(true)
		after(retryDelay, "")
		away.Store(false)
		after(2*retryDelay, textSync+": no room")
		refuses.Store(false)
		after(retryDelay, "")
	})
}

// A network that the catalogue refuses is a problem until Docker has removed it.
func TestRefusedNetworkIsProblem(t *testing.T) {
	one, two := hosts(t)
	one.create(t, "shop", "weavemesh", "10.9.1.0/24")
	two.docker.list = append(two.docker.list, runtime.EngineNetwork{
		ID: "own", Name: "shop", Driver: "weavemesh", IPAM: "weavemesh", Subnets: []runtime.NetworkSubnet{{Prefix: netip.MustParsePrefix("10.9.2.0/24")}},
	})
	two.sync(t)
	if got := two.misfits(); len(got) != 1 || !strings.Contains(got[0], "shop cannot be on all hosts") {
		t.Errorf("the problems are %q", got)
	}
	if err := two.docker.RemoveNetwork(t.Context(), "own"); err != nil {
		t.Fatal(err)
	}
	two.sync(t)
	if got := two.misfits(); len(got) > 0 {
		t.Errorf("the problems are still %q", got)
	}
}
