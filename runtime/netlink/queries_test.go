package netlink

import (
	"net/netip"
	"testing"

	vnl "github.com/vishvananda/netlink"

	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
	"weave.example/weave/runtime/netlink/queries"
)

// Intercept removes the table and the route that a killed daemon of an earlier release has left.
func TestInterceptEndsRedirect(t *testing.T) {
	h, path := host(t), newNamespace(t)
	a, s := attachment(resolved(t, h, path), "10.2.1.1/24"), inside(t, path)
	attach(t, h, a)
	server := netip.MustParseAddr("192.168.1.1")
	link, err := s.LinkByName(a.Name())
	must(t, err)
	must(t, s.RouteAdd(&vnl.Route{LinkIndex: link.Attrs().Index, Dst: netns.IPNet(netns.Single(server)), Scope: vnl.SCOPE_LINK}))
	old := nft.Table{Family: nft.FamilyIPv4, Name: "weave-names"}.Batch()
	old.AddTable()
	must(t, nft.Commit(s.NS, old))

	a.Redirected = []netip.Addr{server}
	files, err := h.Intercept(t.Context(), a, false)
	must(t, err)
	defer queries.Close(files)
	if routes, err := s.RouteGet(server.AsSlice()); err == nil {
		t.Errorf("the server still has the route %v", routes)
	}
	c, err := nft.Open(s.NS)
	must(t, err)
	defer c.Close()
	if there, err := c.Exists(old.Table); there || err != nil {
		t.Errorf("the old table: %v, %v", there, err)
	}
}
