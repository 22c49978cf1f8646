package addresses

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"weave.example/weave/ipam"
	"weave.example/weave/peer"
)

// colliding are the default network and four others, with more addresses than the range has tickets.
var colliding = []netip.Prefix{
	netip.MustParsePrefix("10.32.0.0/27"),
	netip.MustParsePrefix("172.18.0.0/27"),
	netip.MustParsePrefix("172.19.0.0/28"),
	netip.MustParsePrefix("172.20.0.0/29"),
	netip.MustParsePrefix("fd00::/124"),
}

// No fault gives an address to two containers, and none loses an address. IPAM_SIM multiplies the number of seeds.
func TestNeverTwice(t *testing.T) {
	first, _ := strconv.ParseUint(os.Getenv("RAPID_SEED"), 10, 64) // 0 if unset
	factor, _ := strconv.ParseUint(os.Getenv("IPAM_SIM"), 10, 16)
	for i := range 6 * max(factor, 1) {
		seed := first + i
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			w := newWorld(t, seed, colliding[0].String(), 2+int(seed%2))
			w.checked = true
			for _, k := range []kind{lasting, observer, ephemeral, ephemeral} {
				w.add(k)
			}
			for range 3 {
				w.storm(0.08 * float64(seed%3))
				w.calm()
				w.returnWithoutLender()
				w.calm()
				w.resumeWithoutLender()
				w.calm()
			}
			w.verifyNothingLost()
		})
	}
}

func (w *world) anyHost() *host { return w.hosts[w.rng.IntN(len(w.hosts))] }

// storm starts and stops containers among faults.
func (w *world) storm(loss float64) {
	w.loss = loss
	for range 400 {
		if h := w.anyHost(); w.rng.IntN(8) == 0 {
			w.disturb(h)
		} else if h.core != nil {
			w.use(h)
		} else if w.rng.IntN(3) == 0 {
			h.boot()
		}
		w.run(w.upTo(time.Millisecond << w.rng.IntN(10)))
	}
}

func (w *world) use(h *host) {
	subnet := colliding[w.rng.IntN(len(colliding))]
	limit := takeTimeout
	if w.rng.IntN(6) == 0 {
		limit = w.upTo(20 * time.Millisecond)
	}
	switch n := w.rng.IntN(20); {
	case n < 7 && len(h.containers) > 0:
		h.stop(h.containers[w.rng.IntN(len(h.containers))])
	case n == 7 && h.kind == lasting:
		h.restock(colliding[1:]...)
	case n < 12 && !h.picking:
		h.picking = true
		w.spawn(limit, func(ctx context.Context) {
			_ = h.take(ctx, subnet, netip.Addr{})
			h.picking = false
		})
	default:
		want := nth(subnet, 1+w.rng.Uint32N(1<<hostBits(subnet)-2))
		for _, rival := range []*host{h, w.anyHost()}[:1+n%2] {
			w.spawn(limit, func(ctx context.Context) { _ = rival.take(ctx, subnet, want) })
		}
	}
}

func (w *world) disturb(h *host) {
	// A careful operator ends a host only while another can take over.
	heir := slices.ContainsFunc(w.hosts, func(o *host) bool { return o != h && o.kind == lasting && h.sees(o) && o.view.Owned > 0 })
	switch n := w.rng.IntN(20); {
	case n < 5:
		h.doomed = true
	case n < 9:
		for _, o := range w.hosts {
			o.side = w.rng.IntN(2)
			w.note("%s is on side %d", o.nick, o.side)
		}
		w.announce()
	case n < 14:
		w.heal()
	case n < 17:
		w.run(w.upTo(2 * w.timeout))
	case !heir || h.core == nil:
	case n < 19:
		for _, o := range w.hosts {
			o.doomed = false
		}
		w.await(h.leave())
		w.replace(h)
	default:
		h.vanish()
		w.remove(h.name)
		w.replace(h)
	}
}

func (w *world) replace(h *host) {
	if h.kind != ephemeral {
		w.gone = append(w.gone, h.name)
	}
	w.add(h.kind)
}

// remove takes over the space of a dead host, after all others have compared their rings.
func (w *world) remove(dead peer.Name) {
	w.heal()
	w.run(90 * time.Second)
	h := w.anyHost()
	for h.kind == ephemeral {
		h = w.anyHost()
	}
	w.note("%s removes %s", h.nick, dead)
	w.await(w.spawn(time.Hour, func(ctx context.Context) {
		if err := h.do(ctx, ipam.Remove{ID: h.id(), Peer: dead.String()}); err != nil {
			w.fail("remove %s: %v", dead, err)
		}
	}))
}

func (w *world) heal() {
	w.note("all hosts connect")
	for _, h := range w.hosts {
		h.side = 0
		h.doomed = false
		h.boot()
	}
	w.announce()
}

// calm ends all faults. Ephemeral hosts then give up what they have lost, which must leave no double.
func (w *world) calm() {
	w.loss = 0
	w.heal()
	w.confirmAll()
}

// anyLoan starts containers on an ephemeral host, and returns it with one of its lenders, if any.
func (w *world) anyLoan() (h, lender *host) {
	w.run(takeTimeout)
	h = w.anyHost()
	for h.kind != ephemeral {
		h = w.anyHost()
	}
	for _, subnet := range colliding {
		_ = h.start(subnet, netip.Addr{}) // it may be full
	}
	at := slices.IndexFunc(w.hosts, func(o *host) bool { return o != h && slices.ContainsFunc(h.containers, o.judges) })
	if at < 0 {
		return h, nil
	}
	return h, w.hosts[at]
}

// takeBack starts containers with the addresses that the host has lent to another.
func (h *host) takeBack(from *host) {
	for _, p := range from.containers {
		if h.judges(p) {
			_ = h.start(p.Masked(), p.Addr()) // it fails before the timeout
		}
	}
}

// returnWithoutLender cuts an ephemeral host off, perhaps with another host. One of its lenders takes what it can of its addresses, and
// is down when the split ends.
func (w *world) returnWithoutLender() {
	h, lender := w.anyLoan()
	if lender == nil {
		return
	}
	w.note("%s is cut off from %s", h.nick, lender.nick)
	h.side = 1
	w.anyHost().side = 1
	lender.side = 0
	w.announce()
	w.run(w.upTo(3 * w.timeout))
	lender.takeBack(h)
	restarted := w.anyHost()
	restarted.crash()
	restarted.boot()
	lender.crash()
	for _, o := range w.hosts {
		o.side = 0
	}
	w.announce()
	w.confirmAll()
}

// resumeWithoutLender pauses an ephemeral host. It resumes beside a new server with a wrong clock, while one of its lenders and perhaps all
// other servers are down. Its own clock may be corrected afterwards.
func (w *world) resumeWithoutLender() {
	h, lender := w.anyLoan()
	if lender == nil {
		return
	}
	resume := h.pause()
	length := w.upTo(3 * w.timeout)
	w.run(length)
	late := w.addLate(observer, h.behind+length*time.Duration(w.rng.IntN(4)-1))
	w.run(time.Second)
	lender.takeBack(h)
	all := w.rng.IntN(2) == 0
	for _, o := range w.hosts {
		if o == lender || all && o != late && o.kind != ephemeral {
			o.crash()
		}
	}
	resume()
	if w.rng.IntN(2) == 0 {
		h.crash()
		h.boot()
	}
	h.lapsed = h.lapsed || all // it cannot know that the pause was short
	w.confirmAll()
	w.calm()
	w.await(late.leave())
	w.gone = append(w.gone, late.name)
	if w.rng.IntN(2) == 0 {
		h.behind = 0
		h.step(ipam.Tick{})
	}
}

func (h *host) judges(p netip.Prefix) bool {
	self, _ := h.Owner(ipam.Ticket(h.w.span, p, 0))
	return self
}

// confirmAll takes the ephemeral hosts through their gates, and verifies that no address has two containers.
func (w *world) confirmAll() {
	w.run(10 * time.Millisecond)
	for _, h := range w.hosts {
		if h.kind == ephemeral {
			h.confirm()
		}
	}
	for _, h := range w.hosts {
		for _, p := range h.containers {
			if all := w.holders(p); len(all) > 1 {
				w.fail("%s and %s keep %s", all[0].nick, all[1].nick, p)
			}
		}
	}
}

// confirm stops the containers whose addresses are revoked.
func (h *host) confirm() {
	h.w.await(h.w.spawn(time.Minute, func(ctx context.Context) {
		if err := h.do(ctx, ipam.Confirm{ID: h.id()}); err != nil {
			h.w.fail("confirm on %s: %v", h.nick, err)
		}
	}))
	for _, lost := range h.view.Revoked {
		// A successor that has missed the end of a departed host's loan errs on the safe side.
		present := slices.ContainsFunc(h.w.hosts, func(o *host) bool { return strings.HasSuffix(lost.Other, o.nick) })
		if !h.lapsed && present {
			h.w.fail("%s was not away, and loses an address: %s", h.nick, lost.Text)
		}
		h.stop(lost.Address())
	}
	h.w.note("%s is confirmed", h.nick)
	h.lapsed = false
}

// renewals returns the number of messages that keep the ephemeral hosts' leases: twelve lists and verdicts for each judge and timeout.
func (w *world) renewals(d time.Duration) (count int) {
	for _, h := range w.hosts {
		for _, o := range w.hosts {
			if h.kind == ephemeral && slices.ContainsFunc(h.containers, o.judges) {
				count += 2 * 12 * int(d/w.timeout)
			}
		}
	}
	return count
}

// verifyNothingLost verifies that the hosts come to rest, that each free address can be taken, and that all loans end.
func (w *world) verifyNothingLost() {
	w.run(5 * time.Minute)
	for _, name := range w.gone {
		if slices.ContainsFunc(w.hosts[0].view.Segments, func(s ipam.SegmentView) bool { return s.Owner == name }) {
			w.t.Logf("%s has left without knowing of a grant", name)
			w.remove(name)
		}
	}
	for _, h := range w.hosts {
		if v := h.view; len(v.Shared)+len(v.Revoked)+len(v.Conflicts) > 0 {
			w.fail("%s reports %v %v %v", h.nick, v.Shared, v.Revoked, v.Conflicts)
		}
	}
	w.sent = 0
	w.run(4 * time.Minute)
	if w.sent-w.renewals(4*time.Minute) > 4*20*len(w.hosts) {
		w.fail("%d messages in four minutes at rest", w.sent)
	}
	for _, subnet := range colliding {
		h := w.anyHost()
		for h.kind == ephemeral {
			h = w.anyHost()
		}
		fixed := w.rng.IntN(2) == 0
		if !fixed {
			h.fill(subnet)
		}
		for a := subnet.Addr().Next(); subnet.Contains(a.Next()); a = a.Next() {
			if len(w.holders(netip.PrefixFrom(a, subnet.Bits()))) > 0 {
				continue
			}
			if err := h.start(subnet, a); err != nil || !fixed {
				w.fail("%s does not get the free address %s (fixed %t): %v", h.nick, a, fixed, err)
			}
		}
	}
	for _, h := range w.hosts {
		h.stopAll()
	}
	w.run(time.Second)
	for _, h := range w.hosts {
		if h.view.Active > 0 || len(h.view.Borrowers) > 0 {
			w.fail("%s is left with %d addresses and the borrowers %v", h.nick, h.view.Active, h.view.Borrowers)
		}
	}
}
