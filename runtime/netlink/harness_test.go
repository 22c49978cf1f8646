package netlink

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"testing"

	"github.com/google/nftables"

	"weave.example/weave/internal/testing/nstest"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
)

var bridgeMAC = net.HardwareAddr{0x8a, 0x3e, 0x3e, 0x3e, 0x3e, 0x3e}

// newNamespace returns the path of a network namespace that lives as long as the test.
func newNamespace(t testing.TB) string {
	t.Helper()
	return nstest.New(t, nil)
}

// host opens a Host of its own, with its bridge.
func host(t *testing.T) *Host {
	t.Helper()
	h, err := Open(Config{MAC: bridgeMAC, Namespace: newNamespace(t)}, slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelDebug})))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(h.Close)
	must(t, h.EnsureBridge())
	return h
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func resolved(t *testing.T, h *Host, path string) runtime.Target {
	t.Helper()
	target, err := h.Resolve(path)
	must(t, err)
	return target
}

// inside opens a namespace for inspection.
func inside(t *testing.T, path string) *namespace {
	t.Helper()
	s, err := openNamespace(path)
	must(t, err)
	t.Cleanup(s.Close)
	s.mtu = runtime.DefaultMTU
	return s
}

func attachment(target runtime.Target, addresses ...string) runtime.Attachment {
	a := runtime.Attachment{ID: "test", Target: target, MulticastRoute: true}
	for _, s := range addresses {
		a.Addresses = append(a.Addresses, netip.MustParsePrefix(s))
	}
	return a
}

func attach(t *testing.T, h *Host, a runtime.Attachment) []string {
	t.Helper()
	warnings, err := h.Attach(t.Context(), a)
	must(t, err)
	return warnings
}

func inspect(t *testing.T, h *Host, target runtime.Target) runtime.Seen {
	t.Helper()
	seen, err := h.Inspect(target)
	must(t, err)
	slices.SortFunc(seen.Addresses, netip.Prefix.Compare)
	return seen
}

// links returns the names of the namespace's interfaces except lo.
func links(t *testing.T, s *namespace) []string {
	t.Helper()
	list, err := netns.Retry(s.LinkList)
	must(t, err)
	var names []string
	for _, l := range list {
		if l.Attrs().Name != "lo" {
			names = append(names, l.Attrs().Name)
		}
	}
	slices.Sort(names)
	return names
}

// library opens a connection by which a test acts as another program.
func library(t *testing.T, ns *netns.NS) *nftables.Conn {
	t.Helper()
	conn, err := nftables.New(nftables.WithNetNSFd(ns.FD()))
	must(t, err)
	return conn
}

// hasTable reports whether a namespace has a table of the family bridge.
func hasTable(t *testing.T, h *Host, name string) bool {
	t.Helper()
	seen, err := nft.Inspect(h.ns.NS, nft.Table{Family: nft.FamilyBridge, Name: name})
	must(t, err)
	return seen.Exists
}

// elements counts the elements of a set in a table of the family bridge.
func elements(t *testing.T, h *Host, table, set string) int {
	t.Helper()
	list, err := library(t, h.ns.NS).GetSetElements(&nftables.Set{Table: &nftables.Table{Name: table, Family: nft.FamilyBridge}, Name: set})
	must(t, err)
	return len(list)
}

// Inspect returns the state of a target's namespace and port. If weave's interface is missing, Present is false. If the namespace is gone,
// it returns ErrNoTarget.
func (h *Host) Inspect(t runtime.Target) (runtime.Seen, error) {
	seen, err := h.inspect(t)
	if err != nil && !errors.Is(err, ErrForeign) {
		return seen, fmt.Errorf("inspect %s: %w", t, err)
	}
	return seen, nil
}
