package netnstests

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// A namespace can be named in three ways:
//
//	host1 ── by name, by path, by the id of a process in it
func TestAttachTargets(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	launch(t, h)
	for i, way := range []func(*lab.Container) string{
		func(c *lab.Container) string { return c.Name },
		func(c *lab.Container) string { return c.Path() },
		func(c *lab.Container) string { return strconv.Itoa(c.PID) },
	} {
		c, err := h.NewContainer()
		must(t, err)
		ip := fmt.Sprintf("10.2.1.%d", i+1)
		if out := run(t, h, "attach", ip+"/24", way(c)); out != ip+"\n" {
			t.Errorf("attach %s printed %q", way(c), out)
		}
		l := ethwe(t, c)
		if !l.Up || l.MTU != overlayMTU || !slices.Equal(l.Addrs, []string{ip + "/24"}) {
			t.Errorf("%s: ethwe is %+v", way(c), l)
		}
		if !multicastRoute(t, c) {
			t.Errorf("%s: no route for multicast", way(c))
		}
	}
}

// Several addresses can be attached, together or one by one, and detached again:
//
//	host1 ── c1
func TestAttachAndDetachAddresses(t *testing.T) {
	area.In(t, area.Hosts, area.Race)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	launch(t, h)
	c, err := h.NewContainer()
	must(t, err)
	for _, step := range []struct {
		verb, prints string
		cidrs, left  []string
	}{
		{"attach", "10.2.1.1 10.2.2.1\n", []string{"10.2.1.1/24", "10.2.2.1/24"}, []string{"10.2.1.1/24", "10.2.2.1/24"}},
		{"attach", "10.2.1.1 10.2.2.1\n", []string{"10.2.1.1/24", "10.2.2.1/24"}, []string{"10.2.1.1/24", "10.2.2.1/24"}},
		{"attach", "10.2.3.1\n", []string{"10.2.3.1/24"}, []string{"10.2.1.1/24", "10.2.2.1/24", "10.2.3.1/24"}},
		{"detach", "10.2.1.1\n", []string{"10.2.1.1/24"}, []string{"10.2.2.1/24", "10.2.3.1/24"}},
		{"detach", "10.2.2.1 10.2.3.1\n", []string{"10.2.2.1/24", "10.2.3.1/24"}, nil},
	} {
		before, _ := look(t, c.NS, "ethwe")
		args := append(append([]string{step.verb}, step.cidrs...), c.Name)
		if out := run(t, h, args...); out != step.prints {
			t.Errorf("weave %v printed %q, want %q", args, out, step.prints)
		}
		after, there := look(t, c.NS, "ethwe")
		if there != (len(step.left) > 0) || !slices.Equal(after.Addrs, step.left) {
			t.Errorf("after weave %v: ethwe there: %v, %+v", args, there, after)
		}
		if before.Index != 0 && there && (after.Index != before.Index || after.MAC != before.MAC) {
			t.Errorf("weave %v made another interface: %+v, before %+v", args, after, before)
		}
	}
	warned(t, h, "has no address 10.2.3.1/24", "detach", "10.2.3.1/24", c.Name) // detaching twice is not an error
	run(t, h, "attach", "10.2.1.1/24", "--no-multicast-route", c.Name)
	if multicastRoute(t, c) {
		t.Error("--no-multicast-route made a route for multicast")
	}
}

// A refused attach prints one line and leaves nothing behind:
//
//	host1 ── c1
func TestAttachRefusals(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	launch(t, h)
	c, err := h.NewContainer()
	must(t, err)
	refused(t, h, 1, "nobody", "attach", "10.2.1.1/24", "nobody")
	refused(t, h, 1, "", "attach", "10.2.1.1/99", c.Name)
	refused(t, h, 1, "", "attach", "10.2.1.1/24", "999999")
	refused(t, h, 1, "", "attach", "10.2.1.1/24", "/etc/passwd")
	refused(t, h, 1, "host network namespace", "attach", "10.2.1.1/24", h.Name)
	if _, there := look(t, c.NS, "ethwe"); there {
		t.Error("a refused attach left ethwe behind")
	}
	if out := containersOf(run(t, h, "ps")); out != "" {
		t.Errorf("ps prints %q", out)
	}
}

// A new address is announced, so that other containers update their neighbour entries:
//
//	c1 10.2.1.1 ── host1 ═══ host2 ── c2 gets 10.2.1.2
func TestAttachAnnouncesItself(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := mesh(t, lab.Config{Hosts: 2})
	onFast(t, l.Hosts...) // an announcement may miss a peer that is just switching to the kernel path
	c1 := container(t, l.Hosts[0], "10.2.1.1/24")
	tap, err := c1.OpenTap("ethwe")
	must(t, err)
	defer tap.Close()
	c2 := container(t, l.Hosts[1], "10.2.1.2/24")
	_, err = tap.Expect(soon, gratuitous(10, 2, 1, 2))
	must(t, err)
	run(t, l.Hosts[1], "attach", "10.2.1.3/24", c2.Name)
	_, err = tap.Expect(soon, gratuitous(10, 2, 1, 3))
	must(t, err)
}

// gratuitous matches an ARP packet that has ip as both sender and target.
func gratuitous(ip ...byte) func([]byte) bool {
	return func(f []byte) bool {
		return len(f) >= 42 && f[12] == 8 && f[13] == 6 && bytes.Equal(f[28:32], ip) && bytes.Equal(f[38:42], ip)
	}
}

// Containers in different subnets are isolated, until one gets an address in both:
//
//	c1 10.2.1.1/24 ── host1 ═══ host2 ── c2 10.2.2.1/24
func TestSubnetsAreIsolated(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := mesh(t, lab.Config{Hosts: 2})
	c1 := container(t, l.Hosts[0], "10.2.1.1/24")
	c2 := container(t, l.Hosts[1], "10.2.2.1/24")
	if _, err := c1.Ping("10.2.2.1", 56, time.Second); err == nil {
		t.Error("a container reaches another subnet")
	}
	run(t, l.Hosts[1], "attach", "10.2.1.2/24", c2.Name)
	pings(t, c1, "10.2.1.2", soon)
	if _, err := c1.Ping("10.2.2.1", 56, time.Second); err == nil {
		t.Error("a container reaches another subnet by its neighbour's other address")
	}
}

// Multicast stays in its subnet as well:
//
//	c1 10.2.1.1 ── host1 ═══ host2 ── c2 10.2.1.2, c3 10.2.2.3 (all in the group)
func TestMulticastStaysInItsSubnet(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := mesh(t, lab.Config{Hosts: 2})
	c1 := container(t, l.Hosts[0], "10.2.1.1/24")
	c2 := container(t, l.Hosts[1], "10.2.1.2/24")
	c3 := container(t, l.Hosts[1], "10.2.2.3/24")
	const group = "239.1.1.1:7000"
	same, err := c2.Join("ethwe", group)
	must(t, err)
	defer same.Close()
	other, err := c3.Join("ethwe", group)
	must(t, err)
	defer other.Close()
	eventually(t, soon, func() error {
		must(t, c1.Send("", group, "hello group"))
		_, err := same.Expect("hello group", 200*time.Millisecond)
		return err
	})
	if _, err := other.Expect("hello group", 500*time.Millisecond); err == nil {
		t.Error("a member in another subnet received it")
	}
}

// Linux limits the number of ports on a bridge. Attaching one more container fails with a clear error.
func TestFullBridge(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	launch(t, h)
	c, err := h.NewContainer()
	must(t, err)
	r := shell(h, "", `for i in $(seq 512); do
		printf 'link add p%s type veth peer name q%s\nlink set p%s master weave\nlink set q%s master weave\n' $i $i $i $i
	done | ip -force -batch - 2>&1 | tail -1`)
	if !strings.Contains(r.Stdout, "failed") {
		t.Fatalf("the bridge is not full yet: %v", r)
	}
	refused(t, h, 1, "the bridge is full", "attach", c.Path())
}

// attach warns of options that have no effect.
func TestAttachWarnsOfIdleOptions(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	launch(t, h)
	c, err := h.NewContainer()
	must(t, err)
	r := h.Weave("attach", "--mtu", "9000", "--add-host", "db:10.2.1.2", "10.2.1.1/24", c.Name)
	if r.RC != 0 || !strings.Contains(r.Stderr, "--add-host have no effect") {
		t.Error(r)
	}
	prints(t, "the MTU 9000 has no effect", h.Weave, "log")
}
