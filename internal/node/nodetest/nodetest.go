package nodetest

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"sync"
	"testing"

	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

// Quiet logs nothing.
var Quiet = slog.New(slog.DiscardHandler)

// A Base holds the parts that most others build on.
type Base struct {
	Store    *store.Store
	Records  *inventory.Records
	Ports    *ports.Ports
	Networks *ports.Networks
	Kernel   *Kernel
}

// NewBase returns a Base without containers, on a host that knows some networks.
func NewBase(tb testing.TB, known ...networks.Network) Base {
	tb.Helper()
	st, err := store.Open(filepath.Join(tb.TempDir(), "state"))
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = st.Close() })
	b := Base{Store: st, Records: inventory.OpenRecords(st), Kernel: &Kernel{Interfaces: map[string][]netip.Prefix{}}}
	none := func([]netip.Prefix) []netip.Prefix { return nil }
	b.Ports, err = ports.Open(tb.Context(), ports.Config{Default: b.Kernel, Segments: b.Kernel, Store: st, Beside: none, Log: Quiet})
	if err != nil {
		tb.Fatal(err)
	}
	b.Networks = &ports.Networks{Catalogue: catalogue(known), Ports: b.Ports}
	return b
}

// Attach records a running container, and gives it a port with an address.
func (b Base) Attach(tb testing.TB, c runtime.Container, segment uint16, address string) {
	tb.Helper()
	b.Records.Update(c.ID, func(r *inventory.Record) { r.Identify(c) })
	r := ports.Request{Owner: c.ID, Target: Namespace(c.PID), Segment: segment, Addresses: []netip.Prefix{netip.MustParsePrefix(address)}}
	if _, err := b.Ports.Attach(tb.Context(), r); err != nil {
		tb.Fatal(err)
	}
}

// Container returns a running container with a process ID and a name.
func Container(pid int, name string) runtime.Container {
	return runtime.Container{ID: fmt.Sprintf("%064x", pid), PID: pid, Name: name, Running: true}
}

// Mesh returns the mesh of a host without peers.
func Mesh() *cluster.Mesh {
	m := &cluster.Mesh{In: make(chan peer.Input, 256)}
	m.View.Store(&peer.View{})
	return m
}

// Run runs loops until the test ends.
func Run(tb testing.TB, loops ...func(context.Context) error) {
	var running sync.WaitGroup
	tb.Cleanup(running.Wait)
	for _, loop := range loops {
		running.Go(func() {
			if err := loop(tb.Context()); err != nil {
				tb.Error(err)
			}
		})
	}
}

type catalogue networks.List

func (c catalogue) List() networks.List { return networks.List(c) }
func (catalogue) SetUse(string, int)    {}
