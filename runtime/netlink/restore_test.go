package netlink

import (
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
)

// Querying ports one by one gives the same result as a dump. A damaged port is reported and repaired.
func TestRestoreOnePort(t *testing.T) {
	h := host(t)
	var all []runtime.Attachment
	for _, a := range []string{"10.2.1.1/24", "10.2.1.2/24"} {
		at := attachment(resolved(t, h, newNamespace(t)), a)
		attach(t, h, at)
		all = append(all, at)
	}
	list, err := h.linksOf(all)
	must(t, err)
	some, err := h.ns.PortFlags(list...)
	must(t, err)
	every, err := h.ns.PortFlags(slices.Repeat(list, netns.FewPorts)...) // so many that all ports are listed at once
	must(t, err)
	if !maps.EqualFunc(every, some, maps.Equal) || len(some) != 2 {
		t.Errorf("by one: %v\nat once: %v", some, every)
	}
	did, err := h.Restore(t.Context(), all)
	if must(t, err); len(did) > 0 {
		t.Errorf("restored what nobody had changed: %v", did)
	}

	// From here on, notifications name the port.
	ctx, stop := context.WithTimeout(t.Context(), 20*time.Second)
	defer stop()
	reported := make(chan Disturbed, 64)
	ended := make(chan error, 1)
	go func() { ended <- h.WatchLinks(ctx, func(d Disturbed) { reported <- d }) }()
	name := runtime.HostVeth(all[1].Target.ID)
	port, err := h.ns.LinkByName(name)
	must(t, err)
	for seen := false; !seen; { // the watch may begin after a change
		must(t, h.ns.LinkSetDown(port))
		must(t, h.ns.LinkSetNoMaster(port))
		must(t, h.ns.LinkSetUp(port))
		select {
		case d := <-reported:
			seen = slices.Contains(d.Ports, name)
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			t.Fatal("nobody told of the port")
		}
	}
	must(t, h.ns.LinkSetDown(port))
	must(t, h.ns.LinkSetName(port, "another"))
	for seen := false; !seen; { // reported by its old name
		select {
		case d := <-reported:
			link, err := h.ns.LinkByName(name)
			seen = slices.Contains(d.Ports, name) && link == nil && netns.IsGone(err)
		case <-ctx.Done():
			t.Fatal("nobody told that the port has another name")
		}
	}
	must(t, h.ns.LinkSetName(port, name))
	stop()
	must(t, <-ended)
	did, err = h.Restore(t.Context(), all[1:])
	if must(t, err); len(did) == 0 {
		t.Error("nothing was restored")
	}
	now, err := h.ns.LinkByName(name)
	must(t, err)
	if master, err := h.master(now); err != nil || master != h.cfg.Bridge {
		t.Errorf("the port is in %q, %v", master, err)
	}
}
