package netnstests

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// commandWaits starts a command, and returns once that waits for an address. wait returns its result.
func commandWaits(t *testing.T, h *lab.Host, args ...string) (wait func() lab.Result) {
	t.Helper()
	result := make(chan lab.Result, 1)
	go func() { result <- h.Weave(args...) }()
	prints(t, "waiting for an address", h.Weave, "status")
	return func() lab.Result { return <-result }
}

// calls sends a request that must succeed to the HTTP API.
func calls(t *testing.T, h *lab.Host, method, path string) {
	t.Helper()
	if code, text := plugin(t, h, method, path, nil, nil); code >= http.StatusMultipleChoices {
		t.Fatalf("%s %s: %d %s", method, path, code, text)
	}
}

// smallSubnet has two addresses.
const smallSubnet = "10.33.0.0/30"

func fillSmallSubnet(t *testing.T, h *lab.Host) {
	calls(t, h, http.MethodPost, "/ip/one/"+smallSubnet)
	calls(t, h, http.MethodPost, "/ip/two/"+smallSubnet)
}

// lacks fails if a container has an address.
func lacks(t *testing.T, c *lab.Container, addr string) {
	t.Helper()
	if got := good(t, c.Run(t.Context(), nil, "", "ip", "-o", "addr")); strings.Contains(got, " "+addr+"/") {
		t.Errorf("another host's container has %s too:\n%s", addr, got)
	}
}

// A host joins a network while an attach has one of the network's addresses, and no interface yet. The container gets another.
func TestJoinDuringAttach(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 3}).Hosts
	launch(t, h[0])
	_, addr := attached(t, h[0])
	launch(t, h[1], h[0].IP)
	waitMesh(t, h[:2]...)
	launch(t, h[2])
	fillSmallSubnet(t, h[2])
	c, err := h[2].NewContainer()
	must(t, err)
	wait := commandWaits(t, h[2], "attach", "net:10.32.0.0/16", "net:"+smallSubnet, c.Name)
	good(t, h[2].Weave("connect", h[0].IP))
	waitMesh(t, h...)
	calls(t, h[2], http.MethodDelete, "/ip/one")
	good(t, wait())
	lacks(t, c, addr)
	pings(t, c, addr, settle)
	allPrint(t, h, "No disagreement", "ipam", "check")
}

// A host joins a network that has its exposed address, while another expose waits. The host gets a new address, and that expose goes on.
func TestJoinDuringExpose(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 3}).Hosts
	launch(t, h[0])
	c, addr := attached(t, h[0])
	launch(t, h[1], h[0].IP)
	waitMesh(t, h[:2]...)
	launch(t, h[2])
	prints(t, addr, h[2].Weave, "expose", "net:10.32.0.0/16")
	fillSmallSubnet(t, h[2])
	wait := commandWaits(t, h[2], "expose", "net:"+smallSubnet)
	good(t, h[2].Weave("connect", h[0].IP))
	waitMesh(t, h...)
	calls(t, h[2], http.MethodDelete, "/ip/one")
	good(t, wait())
	renewed := strings.TrimSpace(good(t, h[2].Weave("expose", "net:10.32.0.0/16")))
	if renewed == addr {
		t.Fatalf("another host's container has %s too", addr)
	}
	pings(t, c, renewed, settle)
	allPrint(t, h, "No disagreement", "ipam", "check")
}

// Namespaces are attached without a pause while their host joins. Each ends with an address of its own.
func TestJoinAmidAttaches(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	const (
		workers = 4
		each    = 8
	)
	h := newLab(t, lab.Config{Hosts: 3}).Hosts
	launch(t, h[0])
	for i := range workers * each {
		calls(t, h[0], http.MethodPost, fmt.Sprint("/ip/taken", i))
	}
	launch(t, h[1], h[0].IP)
	waitMesh(t, h[:2]...)
	launch(t, h[2])
	all := make([]*lab.Container, workers*each)
	for i := range all {
		var err error
		all[i], err = h[2].NewContainer()
		must(t, err)
	}
	var attaching sync.WaitGroup
	for part := range slices.Chunk(all, each) {
		attaching.Go(func() {
			for _, c := range part {
				if r := h[2].Weave("attach", c.Name); r.RC != 0 {
					t.Error(r)
				}
			}
		})
	}
	r := h[2].Weave("connect", h[0].IP)
	attaching.Wait()
	good(t, r)
	consistsOf(t, h...)
	_, theirs := plugin(t, h[0], http.MethodGet, "/ip", nil, nil)
	for _, c := range all {
		eventually(t, settle, func() error {
			if now, _ := look(t, c.NS, "ethwe"); len(now.Addrs) != 1 || strings.Contains(theirs, `"`+now.Addrs[0]+`"`) {
				return fmt.Errorf("%s has %v after %v", c.Name, now.Addrs, r)
			}
			return nil
		})
	}
}

// An ephemeral host returns while an attach has an address that has gone to another host, and no interface yet. The attach fails.
func TestReturnDuringAttach(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 2}).Hosts
	launch(t, h[0])
	run(t, h[0], "prime")
	launch(t, h[1], "--ephemeral", "--ephemeral-timeout=2s", h[0].IP)
	fillSmallSubnet(t, h[0])
	c, err := h[1].NewContainer()
	must(t, err)
	const addr = "10.32.7.7"
	wait := commandWaits(t, h[1], "attach", addr+"/16", "net:"+smallSubnet, c.Name)
	back := linkCut(t, h[1])
	inherits(t, h[0], "heir", "", addr)
	back()
	waitMesh(t, h...)
	calls(t, h[0], http.MethodDelete, "/ip/one")
	bad(t, wait(), "Unable to claim")
	lacks(t, c, addr)
}
