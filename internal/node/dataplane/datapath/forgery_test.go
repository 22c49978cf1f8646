package datapath

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"weave.example/weave/runtime"
	"weave.example/weave/stack"
)

// A burst is one step of a forgery, which ends with the drops.
func TestForgery(t *testing.T) {
	var f forgery
	from := func(a netip.Addr) []byte {
		return stack.Resolution{MAC: stack.MAC{2}, Sender: a, Target: a}.Append(nil, stack.MAC{})
	}
	first := netip.MustParseAddr("10.47.0.100")
	frame := from(first)
	if n := testing.AllocsPerRun(20, func() { f.note(time.Second, frame) }); n > 0 {
		t.Errorf("a drop allocates %v times", n)
	}
	f.note(2*time.Second, from(first.Next()))
	f.note(3*time.Second, from(netip.MustParseAddr("fe80::9")))
	if got := f.read(3 * time.Second); got.Steps != 2 || !slices.Equal(got.Addrs, []netip.Addr{first.Next(), first}) || len(got.MACs) != 1 {
		t.Errorf("got %+v, want two steps and two addresses", got)
	}
	end := 2*time.Second + runtime.ForgeryTimeout
	if got := f.read(end); got.Steps != 0 {
		t.Errorf("after the timeout: %+v", got)
	}
	f.note(end, nil)
	if got := f.read(end); got.Steps != 1 || len(got.Addrs) != 0 {
		t.Errorf("after a new, empty frame: %+v", got)
	}
}
