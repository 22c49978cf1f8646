package netlink

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/fastdp"
	"weave.example/weave/runtime/netlink/netns"
)

func TestOverlapWarning(t *testing.T) {
	h := host(t)
	a := vnl.NewLinkAttrs()
	a.Name = "eth0"
	must(t, h.ns.LinkAdd(&vnl.Veth{LinkAttrs: a, PeerName: "eth0peer"}))
	link, err := h.ns.LinkByName("eth0")
	must(t, err)
	must(t, h.ns.LinkSetUp(link))
	must(t, h.ns.AddrAdd(link, &vnl.Addr{IPNet: netns.IPNet(netip.MustParsePrefix("10.2.0.1/16"))}))
	target := resolved(t, h, newNamespace(t))
	warnings := attach(t, h, attachment(target, "10.2.1.1/24", "10.3.1.1/24"))
	if len(warnings) != 1 || !strings.Contains(warnings[0], "10.2.1.1/24 overlaps with the host's route 10.2.0.0/16 via eth0") {
		t.Fatal(warnings)
	}
}

// Reset removes all of weave's interfaces and no others.
func TestReset(t *testing.T) {
	h := host(t)
	a := vnl.NewLinkAttrs()
	a.Name = "eth0"
	must(t, h.ns.LinkAdd(&vnl.Veth{LinkAttrs: a, PeerName: "eth0peer"}))
	target := resolved(t, h, newNamespace(t))
	attach(t, h, attachment(target, "10.2.1.1/24"))
	must(t, h.AddUplink("eth0peer"))
	for range 2 { // idempotent
		must(t, h.Reset())
		if l := links(t, h.ns); !slices.Equal(l, []string{"eth0", "eth0peer"}) {
			t.Fatal(l)
		}
	}
	if l := links(t, inside(t, target.Path)); len(l) != 0 {
		t.Fatal(l)
	}
}

// addTAP makes a TAP that stays without a process.
func addTAP(t *testing.T, s *namespace, name string) {
	t.Helper()
	err := s.Do(func() error {
		fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC, 0)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		req, err := unix.NewIfreq(name)
		if err != nil {
			return err
		}
		req.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
		if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, req); err != nil {
			return err
		}
		return unix.IoctlSetInt(fd, unix.TUNSETPERSIST, 1)
	})
	if errors.Is(err, os.ErrPermission) || errors.Is(err, os.ErrNotExist) {
		skip.Because(t, "making a TAP needs /dev/net/tun open to this user:", err)
	}
	must(t, err)
}

func TestUplink(t *testing.T) {
	h := host(t)
	if err := h.AddUplink("nothing"); err == nil {
		t.Fatal("added nothing")
	}
	addTAP(t, h.ns, "vethwe-up")
	for range 2 { // idempotent
		must(t, h.AddUplink("vethwe-up"))
		link, err := h.ns.LinkByName("vethwe-up")
		must(t, err)
		master, err := h.master(link)
		must(t, err)
		if master != "weave" || !netns.IsUp(link.Attrs()) {
			t.Fatal(master, link.Attrs().Flags)
		}
	}
	must(t, h.Reset())
	if l := links(t, h.ns); len(l) != 0 {
		t.Fatal(l)
	}
}

// A daemon restarts with four containers: one is unchanged, one has lost its bridge, one has lost its interface, and one is gone.
func TestReconcile(t *testing.T) {
	h := host(t)
	var want []runtime.Attachment
	for i := range 4 {
		target := resolved(t, h, newNamespace(t))
		want = append(want, attachment(target, fmt.Sprintf("10.2.1.%d/24", i+1)))
		attach(t, h, want[i])
	}
	before := inspect(t, h, want[0].Target)
	port, err := h.ns.LinkByName(runtime.HostVeth(want[1].Target.ID))
	must(t, err)
	must(t, h.ns.LinkSetNoMaster(port))
	must(t, h.ns.LinkSetDown(port))
	must(t, h.ns.DeleteLink(runtime.HostVeth(want[2].Target.ID)))
	must(t, h.ns.DeleteLink(runtime.HostVeth(want[3].Target.ID)))
	want[3].Target.Path = "/no/such/path"
	bridge, err := h.ns.LinkByName("weave")
	must(t, err)
	must(t, h.ns.LinkDel(bridge))

	lost, err := h.Reconcile(t.Context(), want)
	must(t, err)
	if len(lost) != 1 || lost[0].Target != want[3].Target {
		t.Fatal(lost)
	}
	for _, a := range want[:3] {
		seen := inspect(t, h, a.Target)
		if !seen.Present || !seen.Up || seen.Port.Master != "weave" || !seen.Port.Hairpin || !seen.Port.Up || !slices.Equal(seen.Addresses, a.Addresses) {
			t.Errorf("%v: %+v", a.Target, seen)
		}
	}
	if after := inspect(t, h, want[0].Target); after.MAC != before.MAC {
		t.Error("an interface that was there was made anew")
	}
}

// The process that named a namespace has gone, the namespace has not: it is not lost, and its host side is repaired.
func TestReconcileUnnamedNamespace(t *testing.T) {
	h := host(t)
	target := resolved(t, h, newNamespace(t))
	a := attachment(target, "10.2.1.1/24")
	attach(t, h, a)
	bridge, err := h.ns.LinkByName("weave")
	must(t, err)
	must(t, h.ns.LinkDel(bridge))
	path := a.Target.Path
	a.Target.Path = "/no/such/path"
	lost, err := h.Reconcile(t.Context(), []runtime.Attachment{a})
	must(t, err)
	a.Target.Path = path
	if seen := inspect(t, h, a.Target); len(lost) != 0 || seen.Port.Master != "weave" || !seen.Port.Hairpin {
		t.Fatal(lost, seen)
	}
}

// Reset removes the tables of the packet filter and of the kernel path.
func TestResetRemovesRules(t *testing.T) {
	h := host(t)
	a := attachment(resolved(t, h, newNamespace(t)), "10.2.1.1/24")
	a.MAC, a.Guarded = runtime.MAC{2, 0, 0, 0, 0, 1}, true
	attach(t, h, a)
	expose(t, h, nil, "10.2.1.10/24")
	must(t, h.SetPolicy(samplePolicy()))
	must(t, h.SetPodPolicy("egress", samplePolicy()))
	must(t, h.RedirectNames(netip.AddrPortFrom(runtime.HostServiceAddress(1), 40053)))
	f, err := h.OpenFast(fastdp.Config{Port: fastPort})
	must(t, err)
	defer f.Close()
	must(t, h.Reset())
	must(t, h.repairAllRules())
	left, err := library(t, h.ns.NS).ListTables()
	must(t, err)
	for _, table := range left {
		t.Errorf("table %s of family %d is left", table.Name, table.Family)
	}
}
