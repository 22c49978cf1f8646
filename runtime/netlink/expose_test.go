package netlink

import (
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
)

func exposures(list ...string) []runtime.Exposure {
	var out []runtime.Exposure
	for _, s := range list {
		out = append(out, runtime.Exposure{Prefix: netip.MustParsePrefix(s), Masquerade: true})
	}
	return out
}

func expose(t *testing.T, h *Host, had []runtime.Exposure, list ...string) []string {
	t.Helper()
	var before []netip.Prefix
	for _, e := range had {
		before = append(before, e.Prefix)
	}
	warnings, err := h.Expose(exposures(list...), before)
	must(t, err)
	return warnings
}

// Policy routing rules slow every packet of the host, so they exist only if replies need them.
func TestServiceRules(t *testing.T) {
	h := host(t)
	service := runtime.ServiceAddress()
	const own, all = "net/ipv4/conf/weave/rp_filter", "net/ipv4/conf/all/rp_filter"
	for _, c := range []struct {
		own, all, after string
		bound           bool
		rules           int
	}{{"0", "0", "0", false, 2}, {"0", "0", "0", true, 0}, {"2", "0", "0", true, 0}, {"1", "0", "1", true, 2}, {"0", "2", "0", true, 2}, {"2", "0", "2", false, 2}} {
		must(t, h.ns.SetSysctl(own, c.own))
		must(t, h.ns.SetSysctl(all, c.all))
		must(t, h.EnsureService([]netip.Addr{service}, c.bound))
		list, err := h.ns.RuleList(vnl.FAMILY_V4)
		must(t, err)
		n := 0
		for _, r := range list {
			if r.Src != nil && r.Src.Contains(service.AsSlice()) {
				n++
			}
		}
		if after := readSysctl(t, h.ns, own); n != c.rules || after != c.after {
			t.Errorf("%+v: %d rules, rp_filter %s", c, n, after)
		}
	}
}

// Exposed addresses are added and removed. The service address and those of other programs stay.
func TestExposeAddresses(t *testing.T) {
	h := host(t)
	link, err := h.ns.LinkByName("weave")
	must(t, err)
	must(t, h.ns.AddrAdd(link, &vnl.Addr{IPNet: netns.IPNet(netip.MustParsePrefix("10.9.0.1/24"))}))
	service := runtime.ServiceAddress()
	must(t, h.EnsureService([]netip.Addr{service}, false))
	had := []runtime.Exposure(nil)
	for _, step := range [][]string{{"10.2.1.10/24", "10.2.1.11/24", "fd00:1::10/64"}, {"10.2.1.11/24", "10.3.1.10/24"}, nil} {
		expose(t, h, had, step...)
		had = exposures(step...)
		want := append([]string{"10.9.0.1/24", service.String() + "/32"}, step...)
		_, addresses, _, err := h.Bridge()
		must(t, err)
		var got []string
		for _, a := range addresses {
			got = append(got, a.String())
		}
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Errorf("the bridge has %v, want %v", got, want)
		}
	}
}

func TestExposeRefusals(t *testing.T) {
	h := host(t)
	a := vnl.NewLinkAttrs()
	a.Name = "eth0"
	must(t, h.ns.LinkAdd(&vnl.Veth{LinkAttrs: a, PeerName: "eth0peer"}))
	link, err := h.ns.LinkByName("eth0")
	must(t, err)
	must(t, h.ns.AddrAdd(link, &vnl.Addr{IPNet: netns.IPNet(netip.MustParsePrefix("192.168.1.5/24"))}))
	_, err = h.Expose(exposures("192.168.1.9/24"), nil)
	if !errors.Is(err, ErrConflict) || !strings.Contains(err.Error(), "192.168.1.0/24, by 192.168.1.5 of eth0") {
		t.Error(err)
	}
	if _, got, _ := h.Exposed(); len(got) > 0 {
		t.Errorf("refused, and there nevertheless: %v", got)
	}
	must(t, h.Reset())
	if _, err := h.Expose(exposures("10.2.1.10/24"), nil); !errors.Is(err, unix.ENODEV) && !netns.IsGone(err) {
		t.Error("without a bridge: ", err)
	}
}

// The host gets no route into the network before the rules that guard it.
func TestExposeWritesRulesFirst(t *testing.T) {
	if _, err := exec.LookPath("nft"); err != nil {
		skip.Because(t, "nft is missing")
	}
	h := host(t)
	owner := exec.Command("nft", "-i")
	owner.Env = []string{"HOME=/nonexistent"} // it would save its history
	commands, err := owner.StdinPipe()
	must(t, err)
	must(t, h.ns.Do(owner.Start))
	defer func() { must(t, errors.Join(commands.Close(), owner.Wait())) }()
	_, err = fmt.Fprintln(commands, "add table inet weave { flags owner; }")
	must(t, err)
	for end := time.Now().Add(timeout); !strings.Contains(runNft(t, h.ns, "list tables"), "inet weave"); {
		if time.Now().After(end) {
			t.Fatal("nft has not made its table")
		}
	}
	_, err = h.Expose(exposures("10.2.1.10/24"), nil)
	if _, addresses, _ := h.Exposed(); err == nil || len(addresses) > 0 {
		t.Errorf("while another program owns the table: error %v, addresses %v; want an error and none", err, addresses)
	}
}

// The host forwards, and still accepts router advertisements. A reset ends the forwarding that no other program has asked for.
func TestExposeForwards(t *testing.T) {
	h := host(t)
	a := vnl.NewLinkAttrs()
	a.Name = "eth0"
	must(t, h.ns.LinkAdd(&vnl.Veth{LinkAttrs: a, PeerName: "eth0peer"}))
	sysctls := func() (out []string) {
		for _, key := range []string{"net/ipv4/ip_forward", "net/ipv6/conf/all/forwarding", "net/ipv6/conf/eth0/accept_ra", "net/ipv6/conf/weave/accept_ra"} {
			out = append(out, readSysctl(t, h.ns, key))
		}
		return out
	}
	must(t, h.ns.SetSysctl("net/ipv4/ip_forward", "0"))
	must(t, h.ns.SetSysctl("net/ipv6/conf/all/forwarding", "0"))
	must(t, h.ns.SetSysctl("net/ipv6/conf/eth0/accept_ra", "1"))
	expose(t, h, nil)
	if got := fmt.Sprint(sysctls()); got != "[0 0 1 0]" {
		t.Error("without an address: ", got)
	}
	expose(t, h, nil, "10.2.1.10/24")
	if got := fmt.Sprint(sysctls()); got != "[6783 0 1 0]" {
		t.Error("with an IPv4 address: ", got)
	}
	expose(t, h, nil, "10.2.1.10/24", "fd00:1::10/64")
	if got := fmt.Sprint(sysctls()); got != "[6783 6783 2 0]" {
		t.Error("with an IPv6 address: ", got)
	}
	must(t, h.ns.SetSysctl("net/ipv4/ip_forward", "1"))
	expose(t, h, nil, "10.2.1.10/24", "fd00:1::10/64")
	must(t, h.Reset())
	if got := readSysctl(t, h.ns, "net/ipv4/ip_forward") + readSysctl(t, h.ns, "net/ipv6/conf/all/forwarding"); got != "10" {
		t.Error("after a reset, with another program that forwards IPv4: ", got)
	}
}
