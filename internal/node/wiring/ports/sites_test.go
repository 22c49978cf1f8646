package ports

import (
	"net/netip"
	"slices"
	"testing"

	"weave.example/weave/runtime"
)

// Ports on the default network get the routes to sites, whichever comes first. Only those whose routes change are entered.
func TestSites(t *testing.T) {
	k, st := newKernel(t)
	ps := daemon(t, k, st)
	office := []runtime.Site{{Subnet: netip.MustParsePrefix("192.168.7.0/24"), Via: netip.MustParseAddr("10.3.1.9")}}
	attach := func(inode uint64, segment uint16, addr string) {
		t.Helper()
		p := at(inode, segment, addr)
		p.Owner = ""
		if _, err := ps.Attach(t.Context(), p); err != nil {
			t.Fatal(err)
		}
	}
	set := func(sites []runtime.Site, entered int) {
		t.Helper()
		k.attached = 0
		if err := ps.SetSites(t.Context(), sites); err != nil || k.attached != entered {
			t.Errorf("%d namespaces entered, want %d: %v", k.attached, entered, err)
		}
	}
	routed := func(want ...uint64) {
		t.Helper()
		var got []uint64
		for _, segment := range k.made {
			for _, a := range segment {
				if slices.Equal(a.Sites, office) {
					got = append(got, a.Target.ID.Inode)
				}
			}
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("namespaces %v have the route, want %v", got, want)
		}
	}
	attach(1, 0, "10.3.1.2/24")
	attach(2, 0, "10.4.1.2/24")
	attach(3, 1, "10.3.1.3/24")
	if err := lease(t, ps, "endpoint", 0); err != nil {
		t.Fatal(err)
	}
	set(nil, 0)
	set(office, 1)
	routed(1)

	ps = daemon(t, k, st)
	attach(4, 0, "10.3.1.4/24")
	if _, err := ps.Moved(t.Context(), "endpoint", Placement{Target: at(5, 0, "10.3.1.1/24").Target}); err != nil {
		t.Fatal(err)
	}
	routed(1, 4, 5)
	set(office, 0)

	ps = daemon(t, k, st)
	set(nil, 3)
	routed()
	if _, ok := st.Get(keySites); ok {
		t.Error("the sites are remembered")
	}
}
