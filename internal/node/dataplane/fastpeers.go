package dataplane

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/peer"
	"weave.example/weave/peer/session"
	"weave.example/weave/peer/wire"
	"weave.example/weave/runtime/encryption/manager"
)

// fastTick passes the state of each peer and the time to the kernel path's core.
func (l *SessionLoop) fastTick(ctx context.Context, now time.Time) {
	f := l.Fast
	if !f.active() {
		return
	}
	l.fastHear(now)
	for _, n := range f.Carried.takeRemoved() {
		f.Core.Step(now, peer.FastRemoved{Name: n})
	}
	for _, p := range l.Book.peers {
		f.perform(l, f.Core.Step(now, l.fastPeer(p, now)))
	}
	f.perform(l, f.Core.Step(now, peer.FastTick{Sealed: l.Sealed(), Scope: l.scope(), Secrets: peer.IDsOf(l.Secrets()), Idle: l.Idle}))
	l.fastHold(now)
	l.fastEncryption(now)
	l.fastRekey(now)
	f.repeatFailed(l, now)
	l.fastNews(ctx)
	l.fastSeal(ctx)
}

// fastRekey asks for a handshake with the peers whose IPsec has no unused keys. The session machine limits the rate.
func (l *SessionLoop) fastRekey(now time.Time) {
	for _, p := range l.Book.peers {
		if p.Keys.Sending() != nil && l.Fast.Encryption.Keyless(l.Fast.Core.At(p.Name), now) {
			l.step(now, session.Want{Key: p.Key}, netip.AddrPort{})
		}
	}
}

// fastSeal adds the WireGuard device when the host has got its first password, and announces its key to the peers.
func (l *SessionLoop) fastSeal(ctx context.Context) {
	f := l.Fast
	if f.AddWireGuard == nil || !l.Sealed() {
		return
	}
	f.queue.settle() // the worker uses the devices
	f.UseWireGuard(f.AddWireGuard())
	f.AddWireGuard = nil
	select {
	case l.Report <- peer.Tunnel{Key: f.Encryption.Tunnels.Key()}:
	case <-ctx.Done():
	}
}

// fastNews reports the peers that have changed paths to the mesh.
func (l *SessionLoop) fastNews(ctx context.Context) {
	for _, p := range l.Book.peers {
		if p.news && p.Link.Load() != nil {
			l.announce(ctx, p)
		}
		p.news = false
	}
}

// fastPeer describes a peer to the core: whether it may use the kernel path, and at which address.
func (l *SessionLoop) fastPeer(p *peerState, now time.Time) peer.FastPeer {
	trusted := l.fastTrusted(p)
	in := peer.FastPeer{
		Name: p.Name, Incarnation: p.desired.uid, Trusted: trusted, Encrypt: l.Sealed() && !trusted, Connected: p.gone.IsZero() && p.desired.conn != 0,
		Hosts: p.hosts(), Distant: p.desired.distant, Frames: p.frames, Opening: l.Fast.opening[p.Name] > 0, Patience: p.paths.Patience(now),
		Tie: peer.ConnOrigin{Dialled: p.desired.dialled, Reserved: l.Book.reserve != nil, Secrets: p.desired.secrets},
	}
	switch {
	case !p.gone.IsZero():
		in.Pending = true
	case !p.desired.fast:
		in.Why = "not offered by the other end"
	case !l.Fast.Auto && p.desired.mtu != 0 && p.desired.mtu < l.Fast.Host.MTU():
		in.Why = fmt.Sprintf("its containers take packets of %d bytes only", p.desired.mtu)
	case !p.engaged: // its paths are not probed
		in.Pending = true
	default:
		l.fastPlace(p, &in, now)
	}
	return in
}

// forEncryption describes the peer to the encryption manager. It returns nil for a nil peer.
func (p *peerState) forEncryption() *manager.Peer {
	if p == nil {
		return nil
	}
	return &manager.Peer{Key: p.Key, ESP: p.desired.esp, Tunnel: p.desired.tunnel}
}

// fastPlace chooses a peer's address for the kernel path among those that answer session heartbeats. Both ends prefer IPv4, so that they
// usually choose the same version. Clear text may arrive from any of the addresses, encrypted packets only from the chosen one.
//
// A peer that is probing or on keeps its address, unless another is better for some time (fastLink). Its VXLAN heartbeats are better
// evidence than the session's path, which begins with TCP after a restart, and comes and goes under load.
func (l *SessionLoop) fastPlace(p *peerState, in *peer.FastPeer, now time.Time) {
	best := p.paths.Best()
	direct, ports, up := l.fastDirect(p)
	if len(direct) > 0 && p.found.Before(p.added) {
		p.found = now
	}
	var refused string
	in.Froms, refused = l.fastFroms(p, in.Encrypt, direct)
	at := l.Fast.Core.At(p.Name)
	switch {
	case !up:
		in.Pending = true
	case l.fastLeaves(p, in.Froms, direct, now):
		in.Why = textBetterLink
	case at.IsValid() && (in.Encrypt && l.Fast.Encryption.Lasts(*p.forEncryption(), at) || l.Fast.clearAt(at, l.Sealed())):
		in.At = at
	case !at.IsValid() && p.awaitsIPv4(direct, now):
		in.Pending = true
	case len(in.Froms) > 0: // even if the session currently prefers a relay
		in.At = l.fastAddress(p, in.Froms, now)
		if in.Encrypt {
			in.Froms = []netip.Addr{in.At}
		}
	case len(direct) == 0 && len(ports) > 0:
		in.Why = fmt.Sprintf("it is reached at UDP port %d, not at %d as here", ports[0], l.Fast.Port)
	case refused != "":
		in.Why = refused
	case best.Kind != peer.CandidateDirect:
		in.Why = fmt.Sprintf("the path is not direct, but %s", best.Kind)
	default:
		in.Why = "no VXLAN over this family of addresses here"
	}
}

// ipv4Wait is how long after its first answer a new peer has to answer by IPv4, before the kernel path takes IPv6. Lag extends it.
const ipv4Wait = 2 * time.Second

// awaitsIPv4 reports whether only IPv6 has answered so far, and IPv4 still may. direct holds the addresses that have answered.
func (p *peerState) awaitsIPv4(direct []netip.Addr, now time.Time) bool {
	early := now.Sub(p.found) < ipv4Wait+p.paths.Patience(now)
	return len(direct) > 0 && !slices.ContainsFunc(direct, netip.Addr.Is4) && early && len(p.hosts()) > 0
}

// fastDirect returns the addresses at which a peer answers on this host's port number, the other ports on which it answers, and whether any
// of its paths is up.
func (l *SessionLoop) fastDirect(p *peerState) (direct []netip.Addr, others []uint16, up bool) {
	for _, w := range p.paths.All() {
		r, _ := p.paths.Report(w)
		up = up || r.Up
		if !r.Up || w.Kind != peer.CandidateDirect {
			continue
		}
		if w.Addr.Port() != l.Fast.Port {
			others = append(others, w.Addr.Port())
		} else if a := w.Addr.Addr().Unmap(); !slices.Contains(direct, a) {
			direct = append(direct, a)
		}
	}
	return direct, others, up
}

// fastFroms returns the addresses that VXLAN with a peer may use, and the reason if some are refused.
func (l *SessionLoop) fastFroms(p *peerState, encrypted bool, direct []netip.Addr) (froms []netip.Addr, refused string) {
	if encrypted {
		froms, refused = l.Fast.Encryption.Place(*p.forEncryption(), direct)
	} else {
		froms = slices.DeleteFunc(slices.Clone(direct), func(a netip.Addr) bool { return !l.Fast.clearAt(a, l.Sealed()) })
		if len(froms) < len(direct) {
			refused = "it is not at a trusted address"
		}
	}
	return slices.DeleteFunc(froms, func(a netip.Addr) bool { return !l.Fast.Kernel.Reaches(a) }), refused
}

// fastEndpoint returns the endpoint of a peer's WireGuard device, or the zero value if it has no direct address.
func (l *SessionLoop) fastEndpoint(p *peerState, now time.Time) netip.AddrPort {
	if p == nil {
		return netip.AddrPort{}
	}
	direct, _, _ := l.fastDirect(p)
	if len(direct) == 0 {
		return netip.AddrPort{}
	}
	return netip.AddrPortFrom(l.fastAddress(p, direct, now), l.Fast.Port+2)
}

// fastKeys installs the keys of new sessions in the kernel and retires old ones. It must run before the handshake's reply is sent.
func (l *SessionLoop) fastKeys(eff session.Effects, now time.Time) {
	if !l.Fast.active() || len(eff.Install)+len(eff.Retire) == 0 {
		return
	}
	for _, r := range eff.Retire {
		l.Fast.Encryption.Forget(r, now)
	}
	for _, i := range eff.Install {
		l.Fast.Encryption.Learn(i.Keypair, now)
	}
	l.fastEncryption(now)
}

// fastEncryption applies the current keys. It also assigns the addresses adopted from an earlier daemon to peers, as those become known.
func (l *SessionLoop) fastEncryption(now time.Time) {
	for _, p := range l.Book.peers {
		l.Fast.Encryption.Claim(l.Fast.Core.At(p.Name), *p.forEncryption())
	}
	l.Fast.Encryption.Apply(now)
}

// Sealed reports whether clear text is restricted to trusted peers.
func (l *SessionLoop) Sealed() bool { return Sealed(*l.secrets.Load()) }

// fastHear processes the heartbeats that arrived over VXLAN, and the reports in them.
func (l *SessionLoop) fastHear(now time.Time) {
	err := l.Fast.Kernel.Heartbeats(func(frame []byte) {
		payload := frame[min(len(frame), wire.EthernetLen):]
		b, ok := wire.ParseFastHeartbeat(payload)
		if !ok {
			return
		}
		l.Fast.perform(l, l.Fast.Core.Step(now, peer.FastHeartbeat{Heartbeat: b}))
		if report := wire.CarriedReport(payload, l.Fast.Self); report != nil {
			l.fastReported(l.named(b.Name), report, true, now)
		}
	})
	if now.Sub(l.Fast.knocked) < probeLife {
		err = errors.Join(err, l.Fast.Kernel.Answers(func(bridge [6]byte) { l.Fast.Core.Step(now, peer.FastAnswered{Name: bridge}) }))
	}
	if err != nil {
		l.Log.Debug("cannot receive heartbeats", "err", err)
	}
}

// fastReported processes a peer's report about the kernel path.
func (l *SessionLoop) fastReported(p *peerState, plain []byte, carried bool, now time.Time) {
	f := l.Fast
	if p == nil || !f.active() {
		return
	}
	r, ok := wire.ParseFastReport(plain, f.key(p), p.Name, f.Self)
	if !ok {
		l.DP.Counters.Add(datapath.DropShort, 1)
		return
	}
	// Between hosts that lag, a report may be older than a round trip that ended before it was read.
	p.paths.Late(now, l.late.at(now))
	roundTrip := p.roundTrip.Add(-p.paths.Patience(now))
	eff := f.Core.Step(now, peer.FastReported{Name: p.Name, Report: r, Carried: carried, RoundTrip: roundTrip})
	f.perform(l, eff)
	l.tickNow = l.tickNow || eff.Changed
}

// fastReady returns the channel that signals finished jobs, or nil without a kernel path.
func (l *SessionLoop) fastReady() <-chan struct{} {
	if !l.Fast.active() {
		return nil
	}
	return l.Fast.queue.ready
}

// fastDone completes the finished jobs and reports the changes to the mesh.
func (l *SessionLoop) fastDone(ctx context.Context, now time.Time) {
	for _, then := range l.Fast.queue.reap() {
		l.Fast.after(l, then, now)
	}
	l.fastNews(ctx)
}

// sendReport sends a report over the session with a peer, if there is one.
func (l *SessionLoop) sendReport(s peer.FastSend) {
	p := l.named(s.To)
	if p == nil || p.Keys.Sending() == nil || p.Path.Load() == nil {
		return
	}
	l.Out.Plain(p.Remote, wire.AppendFastReport(nil, s.Report, l.Fast.key(p), l.Fast.Self, p.Name))
}

// fastAdd tells the data plane which set a new or returning peer is in.
func (l *SessionLoop) fastAdd(p *peerState) {
	if f := l.Fast; f.active() {
		on, _ := f.state(p.Name)
		f.queue.settle() // for a returning peer, the kernel must stop flooding before user space starts
		f.take(p, f.Core.At(p.Name), on)
		f.bypass(p, on)
	}
}

// fastRemove tells the core that a peer is gone.
func (l *SessionLoop) fastRemove(p *peerState, now time.Time) {
	if f := l.Fast; f.active() {
		f.perform(l, f.Core.Step(now, peer.FastGone{Name: p.Name}))
	}
}

// named returns the peer with a name, or nil.
func (l *SessionLoop) named(n peer.Name) *peerState {
	if r := l.Book.names[n]; r != nil {
		return l.Book.ports[r.Port]
	}
	return nil
}
