package peer

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/peer/wire"
)

// update stores what the driver knows about a peer. The next tick acts on it.
func (f *FastPaths) update(now time.Time, in FastPeer) {
	p := f.peers[in.Name]
	if p == nil {
		p = &fastPeer{}
		f.peers[in.Name] = p
	}
	if p.Incarnation != in.Incarnation || p.Trusted != in.Trusted || !p.gone.IsZero() {
		p.missed, p.denials, p.fails, p.retry, p.failed = -fastGrace, 0, 0, time.Time{}, ""
		p.removed = false
	}
	if len(in.Hosts) == 0 {
		in.Hosts = p.Hosts
	}
	p.count(now, in)
	p.FastPeer, p.gone = in, time.Time{}
	if tie, known := p.origin(); known && (p.tie == nil || !p.tie.equal(tie)) {
		p.tie, f.eff.Changed = new(tie), p.state == wire.FastOn
	}
	if p.state == wire.FastOff {
		return
	}
	for _, a := range in.Froms { // allow source addresses that were discovered after probing began
		if !slices.Contains(p.froms, a) && !f.taken(p, a) && !p.encrypted {
			p.froms = append(slices.Clip(p.froms), a)
			f.eff.Changed = true
		}
	}
}

// origin returns the peer's current ConnOrigin, and whether it is known. A distant peer may never have had a connection, but its passwords
// must count like a neighbour's.
func (p *fastPeer) origin() (ConnOrigin, bool) {
	tie := p.Tie
	if p.Distant && p.tie != nil {
		tie.Dialled, tie.Reserved = p.tie.Dialled, p.tie.Reserved
	}
	return tie, p.Connected || p.Distant && !p.Tie.Reserved
}

// taken reports whether a peer other than p uses the address.
func (f *FastPaths) taken(p *fastPeer, a netip.Addr) bool {
	for _, o := range f.peers {
		if o != p && o.state != wire.FastOff && (o.at == a || slices.Contains(o.froms, a)) {
			return true
		}
	}
	return false
}

func (f *FastPaths) tick(now time.Time, sealed bool) {
	passed := min(now.Sub(f.ticked), PaceWaiting) // during a longer pause this daemon was stalled, so the peer is not to blame
	if f.ticked.IsZero() || passed < 0 {
		passed = 0
	}
	f.ticked = now
	open := false
	for _, n := range sortedNames(f.peers) {
		p := f.peers[n]
		if p.away() && sealed && !p.Trusted && !p.encrypted {
			f.leave(now, p, "encrypted")
		}
		f.updateBarred(now, p)
		f.listen(now, p, passed)
		p.expire(now, f.idle)
		f.advance(now, p, passed)
		open = open || p.state != wire.FastOff
		if p.Distant && p.state == wire.FastOn && !now.Before(f.inspectAt) {
			f.eff.Inspect, f.inspectAt = true, now.Add(f.idle/idleInspections)
		}
	}
	if now.Add(tickSlack).Before(f.heartbeatAt) {
		return
	}
	f.heartbeatAt = now.Add(fastHeartbeat)
	if !open {
		return
	}
	f.beatAt, f.eff.Heartbeat = now, new(f.nonces.at(now))
	for _, n := range sortedNames(f.peers) {
		if p := f.peers[n]; p.state != wire.FastOff && !p.Opening {
			f.report(now, p)
			f.eff.Reports[len(f.eff.Reports)-1].Carried = p.reads(now)
		}
	}
}

// reads reports whether the peer is sure to receive a report inside a heartbeat: heartbeats arrive in both directions, and the peer's own
// heartbeats carry reports.
func (p *fastPeer) reads(now time.Time) bool {
	return p.state == wire.FastOn && (p.Connected || p.Distant) && now.Sub(p.acked) < fastProven && now.Sub(p.carried) < fastProven
}

// updateBarred decides whether a peer may use the kernel path without a control connection.
func (f *FastPaths) updateBarred(now time.Time, p *fastPeer) {
	switch {
	case p.Connected || !p.gone.IsZero():
		p.unlinked = time.Time{}
	case p.unlinked.IsZero():
		p.unlinked = now
	}
	barred := f.scope.bars(p.Name, p.tie)
	if barred == "" && f.scope.NoDiscovery && !p.unlinked.IsZero() && now.Sub(p.unlinked) > fastUnlinked {
		barred = textUnconnected
	}
	if barred != p.barred && p.state == wire.FastOn {
		f.eff.Changed = true // whether the peer is saved changes
	}
	p.barred = barred
}

// away reports whether nothing shows that a peer could be reached through user space. A stalled daemon loses its connections too, so a
// distant peer is refused only once it has shown that it runs.
func (p *fastPeer) away() bool {
	return !p.gone.IsZero() || p.Pending || p.Distant && p.Why != "" && !p.acked.After(p.unlinked) && p.unheard < fastLives
}

// excluded reports whether a peer is barred and has no connection.
func (p *fastPeer) excluded() bool { return p.barred != "" && (!p.Connected || !p.gone.IsZero()) }

// usable reports whether a peer may be probed.
func (p *fastPeer) usable() bool {
	return p.Why == "" && p.gone.IsZero() && !p.Pending && !p.excluded() && p.needed()
}

// welcome reports whether a peer accepted one of this host's passwords when it was last connected.
func (f *FastPaths) welcome(p *fastPeer) bool {
	return p.tie != nil && inCommon(f.secrets, p.tie.Secrets)
}

// listen measures how long a peer's host has given no sign of life, and asks for one. A connection is one, because it ends if the other
// kernel stops acknowledging.
func (f *FastPaths) listen(now time.Time, p *fastPeer, passed time.Duration) {
	if p.Connected && p.gone.IsZero() {
		p.unheard = 0
		return
	}
	p.unheard += passed
	if p.state == wire.FastOn && p.unheard >= fastKnock && now.Sub(p.knocked) >= fastKnock && len(p.Hosts) > 0 {
		p.knocked = now
		f.eff.Knocks = append(f.eff.Knocks, FastKnock{p.Name, p.at, p.Hosts})
	}
}

// stop removes the peers that may use the kernel path only while they are connected.
func (f *FastPaths) stop(now time.Time) {
	for _, n := range sortedNames(f.peers) {
		p := f.peers[n]
		if f.updateBarred(now, p); p.barred != "" {
			f.leave(now, p, p.barred)
		}
	}
}

// advance updates the state of a peer after some time has passed.
func (f *FastPaths) advance(now time.Time, p *fastPeer, passed time.Duration) {
	switch {
	case !p.gone.IsZero() && (p.state != wire.FastOn || p.unheard > fastAway || p.removed):
		f.leave(now, p, "it is not part of the network any more")
		delete(f.peers, p.Name)
		return
	case p.excluded():
		f.leave(now, p, p.barred)
		return
	case p.away():
		if p.state == wire.FastProbing && now.Sub(p.acked) > fastTrial+p.Patience { // the other end may be on already
			f.leave(now, p, "")
		}
		return
	case p.Why != "":
		if p.state != wire.FastOff {
			p.retry = now.Add(fastRetry)
		}
		f.leave(now, p, p.Why)
		return
	case !p.needed():
		p.fails, p.failed = 0, ""
		f.leave(now, p, textIdle)
		return
	}
	switch p.state {
	case wire.FastOff:
		if !now.Before(p.retry) {
			f.open(now, p)
		}
	case wire.FastProbing:
		f.probe(now, p)
	case wire.FastOn:
		f.watch(now, p, passed)
	}
}

// probe ends a round of probing that cannot succeed.
func (f *FastPaths) probe(now time.Time, p *fastPeer) {
	switch {
	case p.Encrypt != p.encrypted:
		f.leave(now, p, "")
	case p.Opening:
		p.since = now
	case now.Sub(p.since) <= fastTrial+p.Patience:
	case p.denials >= fastDenials, p.theirs == wire.FastOff && p.acked.After(p.since) && p.received.Before(p.since):
		f.block(now, p, p.unreached())
	case p.theirs == wire.FastOff:
		f.fail(now, p, "the other end does not try it")
		p.trial = FastTrial{}
	}
}

// unreached describes which direction of a failed probe did not work.
func (p *fastPeer) unreached() string {
	switch here, there := p.received.After(p.since), p.denials < fastDenials; {
	case here && !there:
		return fmt.Sprintf("full-size VXLAN packets do not reach %s", p.at)
	case there && !here:
		return fmt.Sprintf("full-size VXLAN packets of %s do not arrive", p.at)
	}
	return fmt.Sprintf("no full-size VXLAN packets pass between here and %s", p.at)
}

// doubted reports whether the proof of a path has recently become overdue.
func (p *fastPeer) doubted() bool {
	return p.state == wire.FastOn && !p.away() && p.missed > fastProven && p.missed < fastDoubt
}

// broken reports whether our heartbeats are known to get lost while user space works.
func (p *fastPeer) broken() bool { return p.missed > fastLost && p.denials >= fastDenials }

// watch leaves a path that is broken or no longer fits the peer.
func (f *FastPaths) watch(now time.Time, p *fastPeer, passed time.Duration) {
	switch p.missed += passed; {
	case p.Encrypt != p.encrypted:
		f.fail(now, p, "its encryption has changed")
	case p.at != p.At && !slices.Contains(p.Froms, p.at):
		f.fail(now, p, "its address has changed")
	case p.broken():
		f.block(now, p, textBroken)
	}
}

const textBroken = "VXLAN packets stopped passing"

// displace ends the paths of absent peers at whose address p answers, and reports whether there were any.
func (f *FastPaths) displace(now time.Time, p *fastPeer) (found bool) {
	for _, n := range sortedNames(f.peers) {
		o := f.peers[n]
		absent := !o.gone.IsZero() || o.Pending && !o.Connected
		if absent && o.state != wire.FastOff && (o.at == p.At || slices.Contains(p.Froms, o.at)) {
			f.leave(now, o, textOtherHost)
			found = true
		}
	}
	return found
}

func (f *FastPaths) open(now time.Time, p *fastPeer) {
	if f.displace(now, p) {
		p.retry = now.Add(fastRetry) // the driver removes the old encryption first
		return
	}
	if f.taken(p, p.At) || slices.ContainsFunc(p.Froms, func(a netip.Addr) bool { return f.taken(p, a) }) {
		p.failed = fmt.Sprintf("another peer is at %s", p.At)
		p.trial = FastTrial{}
		p.retry = now.Add(fastRetryMax)
		return
	}
	p.at, p.froms = p.At, slices.Clone(p.Froms)
	p.state, p.since, p.proofs, p.nonce = wire.FastProbing, now, 0, wire.FastNonce{}
	p.denials, p.joined, p.theirs = 0, time.Time{}, wire.FastProbing
	f.eff.Opened = append(f.eff.Opened, p.Name)
	if p.encrypted = p.Encrypt; p.encrypted {
		f.eff.Raise = append(f.eff.Raise, FastEncryption{p.Name, p.at, p.froms})
	}
	f.eff.Changed = true
	f.heartbeatAt = f.beatAt.Add(PaceBusy) // soon, but all peers get each heartbeat
}

// fail leaves the path and schedules the next probe with exponential back-off.
func (f *FastPaths) fail(now time.Time, p *fastPeer, why string) {
	if p.state == wire.FastOn && now.Sub(p.since) > fastStable {
		p.fails = 0
	}
	p.failed = why
	p.trial = FastTrial{Untried: true}
	p.retry = now.Add(min(fastRetry<<min(p.fails, 8), fastRetryMax))
	p.fails++
	f.leave(now, p, why)
}

// block is fail for a path whose packets do not pass.
func (f *FastPaths) block(now time.Time, p *fastPeer, why string) {
	trial := FastTrial{Blocked: p.at, Encrypted: p.encrypted}
	f.fail(now, p, why)
	p.trial = trial
}

// leave takes a peer off the kernel path or stops probing it. It does nothing if the peer is off.
func (f *FastPaths) leave(now time.Time, p *fastPeer, why string) {
	if p.state == wire.FastOff {
		return
	}
	if p.state == wire.FastOn {
		f.eff.Moves = append(f.eff.Moves, FastMove{Name: p.Name, At: p.at, Froms: p.froms, Why: why})
	}
	p.state, p.since, p.proofs = wire.FastOff, now, 0
	if p.encrypted {
		f.eff.Lower = append(f.eff.Lower, FastEncryption{p.Name, p.at, p.froms})
		p.encrypted = false
	}
	f.eff.Changed = true
	f.report(now, p) // so that the other end need not wait for a timeout
}

func (f *FastPaths) enter(now time.Time, p *fastPeer) {
	p.state, p.since, p.missed, p.denials, p.failed = wire.FastOn, now, 0, 0, ""
	f.eff.Moves = append(f.eff.Moves, FastMove{Name: p.Name, On: true, At: p.at, Froms: p.froms})
	f.eff.Changed = true
	f.report(now, p)
}

// reported handles a peer's report. A report that echoes one of our fresh nonces is no older than that nonce. It proves the outbound
// direction, and its statement about the inbound direction is current. To keep a path, any nonce will do that is newer than the last.
func (f *FastPaths) reported(now time.Time, p *fastPeer, r wire.FastReport, roundTrip time.Time) {
	sent := f.nonces.sent(r.Nonce)
	proven := r.Proven && now.Sub(sent) <= fastFresh+p.Patience
	if p.joined.IsZero() || p.Opening || r.State == wire.FastProbing && p.theirs != wire.FastProbing {
		p.joined = now
	}
	p.theirs = r.State
	switch {
	case sent.After(p.acked):
		p.acked, p.missed, p.denials, p.unheard = sent, min(p.missed, now.Sub(sent)), 0, 0
	case !sent.IsZero() && sent.Before(p.acked): // a later report has overtaken it
	case f.denies(p, roundTrip):
		p.denials, p.denied = p.denials+1, f.beatAt
	}
	p.asked = time.Time{}
	if r.State != wire.FastOff && !r.Idle {
		p.asked = now
	}
	switch {
	case p.state == wire.FastOff && p.usable() && r.State == wire.FastProbing && now.Sub(p.since) > fastRetry/2:
		f.open(now, p) // probing succeeds only if both ends probe
	case p.state == wire.FastOff && r.State != wire.FastOff:
		f.report(now, p)
	case r.State == wire.FastOff && now.Sub(p.since) < p.Patience: // later reports may have overtaken it; if not, the peer repeats it
	case r.State == wire.FastOff && !p.needed():
		f.leave(now, p, textIdle)
	case p.state == wire.FastOn && r.State == wire.FastOff:
		f.fail(now, p, "the other end has left the path")
	case p.state == wire.FastOn && p.broken():
		f.block(now, p, textBroken)
	case p.state == wire.FastProbing && proven:
		if p.proofs++; p.proofs >= fastProofs {
			f.enter(now, p)
		}
	}
}

// denies reports whether a report without news of our heartbeats shows that one was lost. One must be outstanding, the peer must have been
// ready for it, and user space must have made a round trip since. A report may arrive twice, so each denial needs a heartbeat of its own.
// For a path in use it also needs its own round trip; during a probe those are seconds apart.
func (f *FastPaths) denies(p *fastPeer, roundTrip time.Time) bool {
	fresh := f.beatAt.After(later(p.acked, p.denied)) && (p.state != wire.FastOn || roundTrip.After(p.denied))
	return fresh && p.theirs != wire.FastOff && roundTrip.Sub(later(p.acked, p.joined)) > 2*fastHeartbeat
}

func (f *FastPaths) report(now time.Time, p *fastPeer) {
	r := wire.FastReport{State: p.state, Idle: p.idle(), Proven: !p.acked.IsZero() && now.Sub(p.acked) < fastProven+p.Patience}
	if p.state != wire.FastOff { // however old: this daemon may have stalled since it read the heartbeat
		r.Nonce = p.nonce
	}
	f.eff.Reports = append(f.eff.Reports, FastSend{To: p.Name, Report: r})
}
