package firewall

import (
	"log/slog"
	"net"
	"net/netip"
	"testing"

	"github.com/google/nftables"
	vnl "github.com/vishvananda/netlink"

	"weave.example/weave/internal/testing/nstest"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
)

// host returns a Firewall in a namespace of its own, with a bridge.
func host(t testing.TB) *Firewall {
	t.Helper()
	ns := namespace(t)
	must(t, ns.LinkAdd(&vnl.Bridge{Name: "weave", HardwareAddr: net.HardwareAddr{0x8a, 0x3e, 0x3e, 0x3e, 0x3e, 0x3e}}))
	return New(ns, "weave", 0, slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelDebug})))
}

func namespace(t testing.TB) *netns.NS {
	t.Helper()
	ns, err := netns.Open(nstest.New(t, nil))
	must(t, err)
	t.Cleanup(ns.Close)
	return ns
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expose(t *testing.T, h *Firewall, prefixes ...string) []string {
	t.Helper()
	var list []runtime.Exposure
	for _, p := range prefixes {
		list = append(list, runtime.Exposure{Prefix: netip.MustParsePrefix(p), Masquerade: true})
	}
	warnings, err := h.SetExposed(list)
	must(t, err)
	return warnings
}

// library opens a connection by which a test acts as another program.
func library(t *testing.T, ns *netns.NS) *nftables.Conn {
	t.Helper()
	conn, err := nftables.New(nftables.WithNetNSFd(ns.FD()))
	must(t, err)
	return conn
}

func libraryTable(t nft.Table) *nftables.Table {
	return &nftables.Table{Name: t.Name, Family: t.Family}
}
