package netlink

import (
	"errors"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"

	vnl "github.com/vishvananda/netlink"

	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/fastdp"
	"weave.example/weave/runtime/netlink/netns"
)

// segmentedHost is a Host that may have segments.
func segmentedHost(t *testing.T, hostPath, dir string) *Host {
	t.Helper()
	h, err := Open(Config{MAC: bridgeMAC, Namespace: hostPath, Segments: filepath.Join(dir, "segment-*.netns")}, slog.New(slog.NewTextHandler(t.Output(), nil)))
	must(t, err)
	t.Cleanup(func() { _ = h.resetSegments(); h.Close() })
	must(t, h.EnsureBridge())
	must(t, h.EnsureService([]netip.Addr{runtime.ServiceAddress()}, false))
	return h
}

func segment(t *testing.T, h *Host, number uint16) *Host {
	t.Helper()
	s, err := h.OpenSegment(number)
	must(t, err)
	return s
}

// A container has one interface in each of its segments and on the default network, possibly with the same addresses. Each can be detached
// separately, and a later daemon finds them.
func TestSegmentInterfaces(t *testing.T) {
	hostPath, dir := newNamespace(t), t.TempDir()
	h := segmentedHost(t, hostPath, dir)
	one, two := segment(t, h, 1), segment(t, h, 4094)
	path := newNamespace(t)
	target := resolved(t, h, path)
	a := attachment(target, "10.1.1.1/24")
	for _, at := range []*Host{h, one, two} {
		if warnings := attach(t, at, a); len(warnings) > 0 {
			t.Error(warnings)
		}
	}
	in := inside(t, path)
	check := func(want ...string) {
		t.Helper()
		if got := links(t, in); !slices.Equal(got, want) {
			t.Fatalf("interfaces %v; want %v", got, want)
		}
	}
	check("ethwe", "ethwe1", "ethwe4094")
	if _, err := two.Attach(t.Context(), attachment(runtime.Target{Path: hostPath, ID: h.ns.ID}, "10.1.1.9/24")); !errors.Is(err, ErrHostNamespace) {
		t.Error("the host's own namespace was not refused:", err)
	}

	must(t, one.Detach(t.Context(), target, nil))
	check("ethwe", "ethwe4094")
	if seen := inspect(t, h, target); !seen.Present || !seen.Filter.On || len(seen.Addresses) != 1 {
		t.Errorf("the default network lost something: %+v", seen)
	}

	two.Close()
	h.Close()
	h = segmentedHost(t, hostPath, dir)
	left, err := h.SegmentsLeft()
	if must(t, err); !slices.Equal(left, []uint16{1, 4094}) {
		t.Fatalf("left: %v", left)
	}
	two = segment(t, h, 4094)
	lost, err := two.Reconcile(t.Context(), []runtime.Attachment{a})
	if must(t, err); len(lost) > 0 {
		t.Errorf("lost %v", lost)
	}
	if mac, addresses, present, err := two.Interface(target); err != nil || !present || mac.IsZero() || len(addresses) != 1 {
		t.Errorf("%v %v %v %v", mac, addresses, present, err)
	}
	h.Place("router", router(4094, 9))
	setPolicy(t, h, samplePolicy())
	late := segment(t, h, 9)
	must(t, h.ChangeMembers([]runtime.PolicyChange{{Side: 1, Addr: netip.MustParseAddr("10.1.1.1"), Added: true}}))
	for _, s := range []*Host{h, two, late} {
		if n := elements(t, s, "weave-policy", "members4") + elements(t, s, "weave-policy", "members6"); n != 3+1 { // of two sides
			t.Errorf("segment %d: the policy has %d members", s.segment, n)
		}
	}
	setPolicy(t, h, nil)
	if hasTable(t, two, "weave-policy") {
		t.Error("the policy is still there")
	}
	must(t, h.SetMTU(1300))
	if two.MTU() != 1300 {
		t.Errorf("the segment's MTU is %d", two.MTU())
	}
	must(t, h.RemoveSegment(4094))
	check("ethwe")
	must(t, h.Reset())
	check()
	if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
		t.Errorf("%v are left, %v", files, err)
	}
}

// An engine takes the free end and gives it a name and addresses. Moved reports nothing until then, and Attach completes the interface.
func TestLentInterface(t *testing.T) {
	for number := range uint16(2) {
		h := segmentedHost(t, newNamespace(t), t.TempDir())
		s := h
		if number != 0 {
			s = segment(t, h, number)
		}
		lease := runtime.Lease{
			ID: "endpoint", Segment: number, MAC: runtime.MAC{2, 0, 0, 0, 0, 7}, Addresses: []netip.Prefix{netip.MustParsePrefix("10.1.1.1/24")}, Guarded: true,
		}
		free, port := lease.Names()
		var link vnl.Link
		for range 2 {
			name, err := s.Lease(t.Context(), lease)
			must(t, err)
			was := link
			link, err = h.ns.LinkByName(name)
			must(t, err)
			if string(link.Attrs().HardwareAddr) != string(lease.MAC[:]) || len(name) > 15 || was != nil && was.Attrs().Index != link.Attrs().Index {
				t.Errorf("%s is %+v, was %+v", name, link, was)
			}
		}
		path := newNamespace(t)
		in, target := inside(t, path), resolved(t, h, path)
		must(t, h.ns.LinkSetNsFd(link, in.FD()))
		link, err := in.LinkByName(link.Attrs().Name)
		must(t, err)
		if name, err := s.Moved(t.Context(), target, port, false); err != nil || name != "" {
			t.Errorf("moved before it is up: %s, %v", name, err)
		}
		must(t, in.LinkSetName(link, "ethwe0"))
		must(t, in.AddrAdd(link, &vnl.Addr{IPNet: netns.IPNet(lease.Addresses[0])}))
		must(t, in.LinkSetUp(link))
		name, err := s.Moved(t.Context(), target, port, false)
		if err != nil || name != "ethwe0" || !s.Lives(runtime.Target{Port: port}) {
			t.Errorf("moved: %s, %v", name, err)
		}
		a := runtime.Attachment{Target: target, Segment: number, MAC: lease.MAC, Addresses: lease.Addresses, MulticastRoute: true, Guarded: true}
		a.Target.Link, a.Target.Port = name, port
		attach(t, s, a)
		if seen := inspect(t, s, a.Target); !seen.Present || !seen.MulticastRoute || !seen.Service {
			t.Errorf("completed: %+v", seen)
		}
		waits := runtime.Attachment{Target: runtime.Target{Port: "vethwes00000000"}}
		lost, err := s.Reconcile(t.Context(), []runtime.Attachment{a, waits})
		if guarded := elements(t, s, "weave", "macs") == 1; err != nil || len(lost) != 1 || !guarded {
			t.Errorf("lost %v, %v, guarded %v", lost, err, guarded)
		}
		must(t, errors.Join(in.LinkSetDown(link), in.LinkSetName(link, free), in.LinkSetNsFd(link, h.ns.FD()))) // as at a disconnect
		if _, err := s.Reconcile(t.Context(), []runtime.Attachment{a}); err != nil || len(links(t, in)) > 0 {
			t.Errorf("the engine has taken the interface back, and the container has %v: %v", links(t, in), err)
		}
		for range 2 {
			must(t, s.RemovePort(port))
		}
		if h.ns.HasLink(free) || s.Lives(runtime.Target{Port: port}) {
			t.Error("the interfaces are left")
		}
	}
}

// A container in several networks reaches multicast groups as long as it is in one of them.
func TestRouteOfSeveralInterfaces(t *testing.T) {
	h := segmentedHost(t, newNamespace(t), t.TempDir())
	one, two := segment(t, h, 1), segment(t, h, 2)
	target := resolved(t, h, newNamespace(t))
	a := attachment(target, "10.1.1.1/24")
	a.MulticastRoute = true
	attach(t, one, a)
	a.Addresses = []netip.Prefix{netip.MustParsePrefix("10.2.1.1/24")}
	attach(t, two, a)
	for _, s := range []*Host{one, two} {
		if seen := inspect(t, s, target); !seen.MulticastRoute || !seen.Service {
			t.Errorf("segment %d: %+v", s.segment, seen)
		}
	}
	must(t, one.Detach(t.Context(), target, nil))
	if seen := inspect(t, two, target); !seen.MulticastRoute || !seen.Service {
		t.Errorf("after the first interface went: %+v", seen)
	}
	must(t, two.Detach(t.Context(), target, nil))
}

// Frames on a segment's bridge bypass iptables, also in an adopted segment.
func TestSegmentsBridgeWithoutIptables(t *testing.T) {
	h := segmentedHost(t, newNamespace(t), t.TempDir())
	const key = "net/bridge/bridge-nf-call-iptables"
	s := segment(t, h, 1)
	if _, err := s.ns.Sysctl(key); errors.Is(err, fs.ErrNotExist) {
		skip.Because(t, "this kernel has no br_netfilter")
	}
	for range 2 {
		if got, err := s.ns.Sysctl(key); err != nil || got != "0" {
			t.Errorf("%s is %q, %v", key, got, err)
		}
		must(t, s.ns.SetSysctl(key, "1"))
		h.CloseSegment(1)
		s = segment(t, h, 1)
	}
}

// A segment that is opened after a reset, while the daemon still has its kernel path open, gets no VXLAN devices.
func TestSegmentAfterKernelPathIsRemoved(t *testing.T) {
	h := segmentedHost(t, newNamespace(t), t.TempDir())
	path, err := h.OpenFast(fastdp.Config{Port: fastPort})
	must(t, err)
	defer path.Close()
	h.RemoveFast()
	s := segment(t, h, 1)
	if got := links(t, s.ns); s.Path() != nil || !slices.Equal(got, []string{"weave"}) {
		t.Errorf("the segment has %v", got)
	}
}

func addrs(list ...string) []netip.Addr {
	var out []netip.Addr
	for _, s := range list {
		out = append(out, netip.MustParseAddr(s))
	}
	return out
}

func samplePolicy() *runtime.Policy {
	return &runtime.Policy{
		Sides: []runtime.Side{
			{Any: true}, {Dynamic: true}, {Dynamic: true, Nets: []netip.Prefix{netip.MustParsePrefix("10.3.0.0/16"), netip.MustParsePrefix("fd00::/64")}},
		},
		Members: [][]netip.Addr{nil, addrs("10.2.1.1", "fd01::1"), addrs("10.2.1.2")},
		Rules: []runtime.PolicyRule{
			{Text: "allow a", Allow: true, From: 1, To: 2, Protos: []uint8{6, 17}, Ports: []runtime.PortRange{{First: 80, Last: 80}, {First: 8000, Last: 8100}}},
			{Text: "deny b", From: 2, To: 1},
			{Text: "allow c", Allow: true, From: 0, To: 1, Protos: []uint8{1}},
		},
	}
}
