package addresses

import (
	"context"
	"log/slog"
	"net/netip"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/networks"
)

// catalogueHost is a loop on a real state file, with a mesh that only carries messages.
type catalogueHost struct {
	*Catalogue
	file *store.Store
	stop func()
}

type noFrames struct{}

func (noFrames) Agree(map[peer.Name][]uint16, []uint16) {}

func newHost(t *testing.T, self int, dir string, occupants ...func() []networks.Occupant) *catalogueHost {
	t.Helper()
	st, err := store.Open(filepath.Join(dir, "weave.db"))
	if err != nil {
		t.Fatal(err)
	}
	m := &cluster.Mesh{In: make(chan peer.Input, 256)}
	v := &peer.View{}
	for i, nick := range []string{"one", "two"} {
		p := &peer.PeerView{Name: peer.Name{2, byte(i + 1)}, Nickname: nick, Incarnation: 1}
		if v.Peers = append(v.Peers, p); i == self {
			v.Self = *p
		}
	}
	m.View.Store(v)
	l := openCatalogue(networks.Config{Range: netip.MustParsePrefix("10.32.0.0/12")}, st, m, noFrames{}, slog.New(slog.DiscardHandler))
	for _, list := range occupants {
		l.AddOccupants(list)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	for _, run := range []func(context.Context) error{l.Run, l.Remember} {
		running.Go(func() {
			if err := run(ctx); err != nil {
				t.Error(err)
			}
		})
	}
	stop := sync.OnceFunc(func() {
		cancel()
		running.Wait()
		st.Close()
	})
	t.Cleanup(stop)
	return &catalogueHost{l, st, stop}
}

// connect carries the messages of two hosts.
func connect(t *testing.T, a, b *catalogueHost) {
	for _, c := range []struct{ from, to *catalogueHost }{{a, b}, {b, a}} {
		name := c.from.mesh.View.Load().Self.Name
		go func() {
			for {
				select {
				case in := <-c.from.mesh.In:
					_ = c.to.Send(t.Context(), networks.Message{From: name, Data: in.(peer.SendMessage).Data}) // fails at the end only
				case <-t.Context().Done():
					return
				}
			}
		}()
	}
}

// until waits for a change that brings a network into the expected state.
func until(t *testing.T, l *catalogueHost, name string, good func(*networks.Network) bool) {
	t.Helper()
	changed, stop := l.Watch()
	defer stop()
	late := time.After(20 * time.Second)
	for {
		select {
		case <-changed:
			if good(l.Get(name)) {
				return
			}
		case <-late:
			t.Fatalf("%s is %+v", name, l.Get(name))
		}
	}
}

func TestTwoHosts(t *testing.T) {
	dir := t.TempDir()
	a, b := newHost(t, 0, dir), newHost(t, 1, t.TempDir())
	connect(t, a, b)
	web, joined, err := a.Create(t.Context(), networks.Create{Network: networks.Network{Name: "web"}})
	if err != nil || joined {
		t.Fatal(joined, err)
	}
	until(t, b, "web", func(s *networks.Network) bool { return s != nil })
	if again, joined, err := b.Create(t.Context(), networks.Create{Network: networks.Network{Name: "web"}}); err != nil || !joined || again.ID != web.ID {
		t.Errorf("%+v, %v, %v", again, joined, err)
	}
	b.SetUse(web.ID, 3)
	until(t, a, "web", func(s *networks.Network) bool { return len(s.Use) > 0 })
	if err := a.Remove(t.Context(), web.ID, ""); err == nil || !strings.Contains(err.Error(), "3 on two") {
		t.Errorf("removed with containers: %v", err)
	}
	b.SetUse(web.ID, 4)
	until(t, a, "web", func(s *networks.Network) bool { return s.Use[b.self] == 4 })
	a.stop()
	a = newHost(t, 0, dir)
	if again := a.List(); len(again) != 1 || again[0].ID != web.ID || again[0].Segment != web.Segment {
		t.Errorf("after a restart there are %+v", again)
	}
	if err := a.Remove(t.Context(), web.ID, ""); err == nil || !strings.Contains(err.Error(), "4 on two") {
		t.Errorf("removed after a restart, before the other host has listed its containers: %v", err)
	}
}

// A request that is cancelled, or cannot be saved, creates nothing.
func TestNothingIsLeft(t *testing.T) {
	l := newHost(t, 0, t.TempDir())
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	create := networks.Create{Network: networks.Network{Name: "web"}}
	for range 20 { // the request may get into the queue or not
		if _, _, err := l.Create(gone, create); err == nil {
			t.Error("created for nobody")
		}
	}
	if err := l.Remove(t.Context(), "web", ""); err == nil { // after all of these
		t.Error("removed what is not there")
	}
	none := func(s *networks.Network) bool { return s == nil }
	until(t, l, "web", none)
	l.file.Close()
	if _, _, err := l.Create(t.Context(), create); err == nil || !strings.Contains(err.Error(), "was not created") {
		t.Errorf("without a disk: %v", err)
	}
	until(t, l, "web", none)
}
