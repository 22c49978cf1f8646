package netlink

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// expire empties the host's table of tracked connections, as time does once they have ended.
func (r *flowRig) expire() {
	r.t.Helper()
	must(r.t, r.host.ns.Do(func() error { return vnl.ConntrackTableFlush(vnl.ConntrackTable) }))
}

// talk is a TCP connection between the rig's containers.
type talk struct{ client, server net.Conn }

// exchange sends so many bytes each way. The server speaks first, so that a firewall that has lost the connection mistakes its direction.
func (c talk) exchange(size int) error {
	for _, ends := range [][2]net.Conn{{c.server, c.client}, {c.client, c.server}} {
		go func() { _, _ = ends[0].Write(make([]byte, size)) }() // the reader notices a failure
		_ = ends[1].SetReadDeadline(time.Now().Add(timeout))
		if _, err := io.CopyN(io.Discard, ends[1], int64(size)); err != nil {
			return err
		}
	}
	return nil
}

// Connections survive rules that come and go, as they do on a bridge without weave's rules and cache. A step is a script, or an action of
// weave that the twin leaves out. After each, all busy connections move on by more than a window, and another one begins.
func TestFlowsActAlikeUnderChange(t *testing.T) {
	const (
		table = "add table ip t; add chain ip t c { type filter hook forward priority 0; }; add chain ip t d { type nat hook prerouting priority -100; }; " +
			"add chain ip t s { type nat hook postrouting priority 100; }; add rule ip t s oifname nowhere masquerade"
		invalid = "nft add rule ip t c ct state invalid drop"
		strict  = "nft 'add rule ip t c ct state established accept; add rule ip t c ct state new tcp flags == syn accept; add rule ip t c meta l4proto tcp reject with tcp reset'"
		limit   = "nft add rule ip t c udp dport 9 limit rate 1/hour accept"
		flush   = "nft flush chain ip t c"
	)
	for _, c := range []struct {
		name, first string
		steps       []string
		port        int  // that the first connections dial instead of 80
		on          bool // the cache is on at the end
	}{
		{name: "reload", first: invalid, steps: []string{flush, invalid, flush, invalid}},
		{name: "strict reload", first: strict, steps: []string{flush, strict}},
		{name: "restart in a reload", first: strict, steps: []string{flush, "stop", "launch", strict}},
		{name: "hidden", first: strict, steps: []string{"hide", "stop", "launch", "expose"}},
		{name: "new rule", steps: []string{invalid, flush, invalid}},
		{name: "new rule after a restart", steps: []string{"stop", "launch", invalid}},
		{name: "new rule without a daemon", steps: []string{"stop", "launch", "stop", invalid, "launch"}},
		{name: "new rule while hidden", steps: []string{"stop", "launch", "hide", invalid, "expose"}},
		{name: "all flushed", steps: []string{"nft 'flush ruleset; " + table + "'", invalid}},
		{name: "old copy", steps: []string{"(echo flush ruleset; nft list ruleset) >FILE", invalid, "nft -f FILE", invalid}},
		{name: "no pickup", first: "echo 0 >/proc/sys/net/netfilter/nf_conntrack_tcp_loose", steps: []string{invalid}},
		{name: "NAT ends", first: "nft add rule ip t d tcp dport 81 dnat to 10.2.1.2:80", port: 81, steps: []string{"nft flush chain ip t d", "stop", "launch", "hide"}},
		{name: "stateless rules", steps: []string{limit, flush, "hide", "expose", "stop", "launch"}, on: true},
	} {
		for name, woven := range map[string]bool{"twin": false, "weave": true} {
			t.Run(c.name+"/"+name, func(t *testing.T) {
				t.Parallel()
				cfg, file := Config{MAC: bridgeMAC, Namespace: newNamespace(t)}, t.TempDir()+"/rules"
				var h *Host // nil while no daemon runs
				open := func() {
					var err error
					h, err = Open(cfg, slog.New(slog.NewTextHandler(t.Output(), nil)))
					must(t, err)
					must(t, h.EnsureBridge())
				}
				stop := func() {
					if h != nil {
						h.Close()
						h = nil
					}
				}
				open()
				defer stop()
				r, ns, exposed := flowRigWith(t, h, woven), inside(t, cfg.Namespace), []string{"10.2.1.9/24"}
				needsBridgeFilter(t, h, "nft", "ip")
				r.sh(ns, "ip link set lo up; nft '"+table+"'; "+c.first)
				stream(t, ns, ns, "127.0.0.1", 1) // the daemon notices tracking by its first connection
				if expose(t, h, nil, exposed...); !woven {
					h.ResetRules()
					stop()
				}
				expose := func() { expose(t, h, exposures("10.2.1.9/24"), exposed...) }
				actions := map[string]func(){
					"stop":   stop,
					"hide":   func() { exposed = nil; expose() },
					"expose": func() { exposed = []string{"10.2.1.9/24"}; expose() },
					"launch": func() {
						open()
						_, err := h.Reconcile(t.Context(), r.wanted)
						must(t, err)
						expose()
					},
				}
				dial := r.serve()
				busy, idle := []talk{dial(max(c.port, 80))}, dial(max(c.port, 80))
				goOn := func(after string) {
					busy = append(busy, dial(80))
					for i, b := range busy {
						if err := b.exchange(1 << 20); err != nil {
							t.Fatalf("connection %d after %s: %v", i, after, err)
						}
					}
				}
				for _, step := range c.steps {
					if act, ok := actions[step]; !ok {
						r.sh(ns, strings.ReplaceAll(step, "FILE", file))
					} else if woven {
						act()
					}
					if goOn(step); h != nil {
						must(t, h.repairAllRules())
						goOn("the reaction to " + step)
					}
				}
				must(t, idle.exchange(1))
				if woven {
					r.host = h
					r.settles(c.on)
				}
			})
		}
	}
}

// serve listens on port 80 of the second container. It returns a function that connects the first container to a port of the second.
func (r *flowRig) serve() (dial func(port int) talk) {
	var l net.Listener
	must(r.t, inside(r.t, r.wanted[1].Target.Path).Do(func() (err error) {
		l, err = net.Listen("tcp4", ":80")
		return err
	}))
	r.t.Cleanup(func() { l.Close() })
	return func(port int) (c talk) {
		must(r.t, r.from.Do(func() (err error) {
			if c.client, err = net.DialTimeout("tcp", fmt.Sprint("10.2.1.2:", port), timeout); err == nil {
				_ = l.(*net.TCPListener).SetDeadline(time.Now().Add(timeout))
				c.server, err = l.Accept()
			}
			return err
		}))
		r.t.Cleanup(func() { _ = errors.Join(c.client.Close(), c.server.Close()) })
		return c
	}
}

// The host's own connections and those that it routes keep their entries when the exemption changes. Neither they nor multicast keep the
// cache off.
func TestFlowsBesideRoutedConnections(t *testing.T) {
	r := newFlowRig(t, host(t))
	needsBridgeFilter(t, r.host, "nft", "ip")
	expose(t, r.host, nil, "10.2.1.9/24", "10.2.2.9/24")
	far := attachment(resolved(t, r.host, newNamespace(t)), "10.2.2.1/24")
	attach(t, r.host, far)
	r.sh(r.from, "ip route add 10.2.2.0/24 via 10.2.1.9")
	stream(t, r.from, r.host.ns, "10.2.1.9", 1)
	stream(t, r.host.ns, r.from, "10.2.1.1", 1)
	stream(t, r.from, inside(t, far.Target.Path), "10.2.2.1", 1)
	group := changed(changed(flowFrame(false, unix.IPPROTO_UDP, 0), 0, 1, 0, 0x5e, 0, 0, 251), 30, 224, 0, 0, 251)
	for i, rules := range []string{"", "nft 'add table ip t; add chain ip t c { type filter hook forward priority 0; }; add rule ip t c ct state invalid drop'", "nft delete table ip t"} {
		must(t, r.from.Send(r.link, changed(group, 38, 0, flowPacket-20, 0, 0))) // a valid length, and no checksum
		r.sh(r.host.ns, rules)
		must(t, r.host.repairAllRules())
		r.settles(i != 1)
		must(t, r.host.ns.Do(func() error {
			flows, err := vnl.ConntrackTableList(vnl.ConntrackTable, vnl.FAMILY_V4)
			if n := strings.Count(fmt.Sprint(flows), "tcp"); n != 3 {
				t.Errorf("after %q the host tracks %v", rules, flows)
			}
			return err
		}))
	}
}

// engineRules have the shape of those of Docker 29's nftables backend: verdict maps lead to chains for each of the engine's bridges.
const engineRules = `table ip engine {
	chain to0 { ct state established,related counter accept; iifname docker0 counter accept; counter drop; }
	chain from0 { ct state established,related counter accept; counter accept; }
	chain leave0 { oifname != docker0 ip saddr 172.17.0.0/16 counter masquerade; }
	chain published { iifname != docker0 tcp dport 8080 counter dnat to 172.17.0.2:80; }
	map inward { type ifname : verdict; elements = { docker0 : jump to0 }; }
	map outward { type ifname : verdict; elements = { docker0 : jump from0 }; }
	map leaving { type ifname : verdict; elements = { docker0 : jump leave0 }; }
	chain passing { type filter hook forward priority 0; oifname vmap @inward; iifname vmap @outward; }
	chain direct { type filter hook prerouting priority raw; ip daddr 172.17.0.2 iifname != docker0 counter drop; }
	chain before { type nat hook prerouting priority dstnat; fib daddr type local counter jump published; }
	chain after { type nat hook postrouting priority srcnat; iifname vmap @leaving; }
}`

// A verdict map leads only to the chains of the elements that bridged packets can match. The daemon notices when they change.
func TestFlowsBesideVerdictMaps(t *testing.T) {
	r := newFlowRig(t, host(t))
	needsBridgeFilter(t, r.host, "nft")
	r.sh(r.host.ns, "echo '"+engineRules+"' | nft -f -; nft 'add chain ip engine slow; add rule ip engine slow limit rate 1/hour accept'")
	for _, exposed := range [][]string{nil, {"10.2.1.9/24"}} {
		expose(t, r.host, nil, exposed...)
		r.settles(true)
	}
	r.watched()
	for _, key := range []string{"weave", "*"} {
		r.sh(r.host.ns, "nft 'add element ip engine inward { weave0 : jump slow, wea : jump slow, "+key+" : jump slow }'")
		r.settles(false)
		r.sh(r.host.ns, "nft 'delete element ip engine inward { "+key+" }'")
		r.settles(true)
	}
}
