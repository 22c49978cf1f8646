package addresses

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weave.example/weave/runtime/networks"
)

// agrees waits until a host exchanges the frames of exactly these segments with another.
func agrees(t *testing.T, l, with *catalogueHost, segments ...uint16) {
	t.Helper()
	until(t, l, "", func(*networks.Network) bool { return slices.Equal(l.View().Agreed[with.self], segments) })
}

// A host whose disk has failed still tells others which networks it is in. They would cut it off otherwise.
func TestOccupyWithoutDisk(t *testing.T) {
	a := newHost(t, 0, t.TempDir())
	b := newHost(t, 1, t.TempDir())
	connect(t, a, b)
	b.file.Close()
	web, _, err := a.Create(t.Context(), networks.Create{Network: networks.Network{Name: "web"}})
	if err != nil {
		t.Fatal(err)
	}
	until(t, b, "web", func(n *networks.Network) bool { return n != nil })
	segment, done, err := b.Occupy(t.Context(), networks.Occupant{Segment: web.Segment + 1, Network: web.ID})
	if err != nil || segment != web.Segment {
		t.Fatalf("with an outdated number: got %d, %v, want %d", segment, err, web.Segment)
	}
	agrees(t, a, b, web.Segment)
	done()
	agrees(t, a, b)
}

// No interface enters a segment while this host has those of another network there.
func TestOccupyWaitsForStrays(t *testing.T) {
	var stray atomic.Pointer[[]networks.Occupant]
	stray.Store(new([]networks.Occupant))
	l := newHost(t, 0, t.TempDir(), func() []networks.Occupant { return *stray.Load() })
	var both []networks.Network
	for _, name := range []string{"web", "db"} {
		n, _, err := l.Create(t.Context(), networks.Create{Network: networks.Network{Name: name}})
		if err != nil {
			t.Fatal(err)
		}
		both = append(both, n)
	}
	web := networks.Occupant{Segment: both[0].Segment, Network: both[0].ID}
	stray.Store(&[]networks.Occupant{{Segment: web.Segment, Network: both[1].ID}})
	l.Wake()
	until(t, l, "", func(*networks.Network) bool { return len(l.View().Strays) > 0 })
	impatient, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	const want = "the network web would share its Ethernet with the network db, which still has the same number on one; try again"
	if _, _, err := l.Occupy(impatient, web); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("beside a stray: got %v, want %q", err, want)
	}
	stray.Store(new([]networks.Occupant))
	if _, _, err := l.Occupy(t.Context(), web); err != nil {
		t.Errorf("after it has left: %v", err)
	}
}
