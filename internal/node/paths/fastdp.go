package paths

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/crypto/curve25519"

	"weave.example/weave/internal/node/datapath"
	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
	"weave.example/weave/peer/wire"
	"weave.example/weave/runtime/encryption"
	"weave.example/weave/runtime/encryption/manager"
	"weave.example/weave/runtime/encryption/wireguard"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/netlink/fastdp"
)

const (
	// OverlayFast is Weave Net's word for the kernel path.
	OverlayFast = "fastdp"
	// learnAgain is how often the kernel is told at most where a MAC is.
	learnAgain = time.Second
	// Ageing is how long the bridge remembers a MAC, as ours must (include/uapi/linux/if_bridge.h): what it has
	// forgotten and we remember would be sent to where it was before the kernel knew better.
	Ageing = 300 * time.Second
)

// Fastdp joins what decides about the kernel path with the kernel, and with the data plane. It belongs to the session loop, but for what
// do does, in its worker: heartbeats, and while jobs are under way sparse.
//
// Which set a peer is in, the kernel's or ours, counts for what we send to everybody. Frames to one station take the
// path that the bridge knows it behind; one that comes to us although the peer is in the kernel's set (the bridge knows
// better from before, or nothing) is put into the tunnel here, so that the other end's kernel learns from it, and the
// bridge is told.
type Fastdp struct {
	Core   *peer.FastPaths // nil: there is no kernel path here, and off says why
	Kernel *fastdp.Path
	// wireguard is what encrypts the kernel's VXLAN where IPsec does not; nil: there is none.
	Wireguard *wireguard.Device
	Off       string

	DP     *datapath.Dataplane
	Store  *store.Store
	Log    *slog.Logger
	Self   peer.Name
	Secret [32]byte // X25519
	Host   *netlink.Host
	FastRules
	Encryption *manager.Manager // what encrypts it; nil if there is no kernel path
	queue      *fastQueue

	heartbeats []netip.Addr // to whom they go
	sparse     bool
	fastMemory
}

// fastMemory is what the session loop keeps of peers and stations.
type fastMemory struct {
	learned  map[fastStation]time.Time // where they are: not looked at
	moving   map[peer.Name]int         // moves under way
	lowering map[netip.Addr]int        // jobs under way that end an address's encryption
}

func newFastMemory() fastMemory {
	return fastMemory{map[fastStation]time.Time{}, map[peer.Name]int{}, map[netip.Addr]int{}}
}

// FastRules are what the operator says about who may be on the kernel path.
type FastRules struct {
	Port    uint16         // of data sessions; the kernel path's is the next
	Trusted []netip.Prefix // where clear text may go although there is a password
	Auto    bool           // the MTU follows the paths
}

// active reports whether the host has a kernel path. f may be nil.
func (f *Fastdp) active() bool { return f != nil && f.Core != nil }

// Run does the jobs.
func (f *Fastdp) Run(ctx context.Context) error {
	if f.Core != nil {
		f.work(ctx)
	}
	return nil
}

// Close gives up what the daemon holds; what the kernel does it goes on doing.
func (f *Fastdp) Close() {
	if f != nil && f.Kernel != nil {
		f.Kernel.Close()
	}
	if f != nil && f.Wireguard != nil {
		f.Wireguard.Close()
	}
}

// state tells how far a peer is, and why frames to it go through user space.
func (f *Fastdp) state(n peer.Name) (on bool, why string) {
	if f.Core == nil {
		return false, f.Off
	}
	s, why := f.Core.State(n)
	return s == wire.FastOn, why
}

// carries is state as others may know it: on, once the kernel does what it was told.
func (f *Fastdp) carries(n peer.Name) (on bool, why string) {
	if on, why = f.state(n); on && f.moving[n] > 0 {
		return false, "the kernel is being told"
	}
	return on, why
}

// key is that of the reports exchanged with a peer; it is made once, as there are several a second.
func (f *Fastdp) key(p *peerState) *[32]byte {
	if p.reportKey != nil {
		return p.reportKey
	}
	shared, err := curve25519.X25519(f.Secret[:], p.Remote.Key[:])
	if err != nil { // the session machine has refused such keys
		return &[32]byte{}
	}
	key := wire.FastKey(shared)
	p.reportKey = &key
	return p.reportKey
}

// perform has done what the core says, in its order: IPsec policies first and at once, since the keys of sessions need them, then what takes
// time, by the worker, then what depends on that.
func (f *Fastdp) perform(l *SessionLoop, eff peer.FastEffects) {
	now := time.Now()
	for _, s := range eff.Raise {
		p := l.named(s.Name)
		if encryption.IsTunnel(s.At) {
			f.Encryption.Tunnels.Raise(s.At, p.forEncryption(), l.fastEndpoint(p), now)
		} else {
			f.Encryption.Raise(s.At, p.forEncryption())
		}
	}
	if len(eff.Raise) > 0 || eff.Changed {
		f.Encryption.Apply(now)
	}
	j := fastJob{save: eff.Save, admit: eff.Changed, then: fastThen{reports: eff.Reports}}
	if eff.Heartbeat != nil {
		j.heartbeat, j.then.reports = f.heartbeat(l, *eff.Heartbeat, eff.Reports)
	}
	if eff.Changed {
		j.allow, j.heartbeats = f.Encryption.Without(eff.Allow), f.Encryption.Without(eff.Heartbeats)
	}
	for _, m := range eff.Moves {
		move := fastMove{FastMove: m}
		if l != nil {
			move.p = l.named(m.Name)
		}
		j.moves, j.then.moved = append(j.moves, move), append(j.then.moved, m.Name)
		f.moving[m.Name]++
	}
	for _, s := range eff.Lower {
		j.then.lower = append(j.then.lower, s.At)
		f.lowering[s.At]++
	}
	f.enqueue(l, j)
}

// enqueue gives a job to the worker, or does it where nothing is to be waited for, or where the worker has ended, or has not begun:
// without a loop.
func (f *Fastdp) enqueue(l *SessionLoop, j fastJob) {
	if j.empty() || l != nil && !(j.quick() && f.queue.quiet()) && f.queue.put(j) {
		return
	}
	f.do(j)
	f.after(l, j.then, time.Now())
}

// do is the worker's part of a job.
func (f *Fastdp) do(j fastJob) {
	if j.save != nil {
		f.Store.Keep(store.Save{Key: keyFast, Value: j.save})
	}
	if j.admit {
		f.admit(j.allow, j.heartbeats)
	}
	for _, m := range j.moves {
		f.move(m)
	}
	if j.heartbeat != nil {
		if err := f.Kernel.Heartbeat(j.heartbeat); err != nil { // the path is left when they do not arrive
			f.Log.Debug("heartbeat", "err", err)
		}
	}
	if j.learn != nil {
		if err := f.Kernel.LearnIn(uint16(j.learn.segment), j.learn.mac, j.learn.at); err != nil {
			f.Log.Debug("cannot tell the kernel of a station", "err", err)
		}
	}
}

// heartbeat makes one with as many reports as fit, and returns those that the session has to bring.
func (f *Fastdp) heartbeat(l *SessionLoop, nonce wire.FastNonce, reports []peer.FastSend) (payload []byte, left []peer.FastSend) {
	payload = wire.AppendFastHeartbeat(make([]byte, 0, 64+len(reports)*wire.CarriedReportLen), wire.FastHeartbeat{Name: f.Self, Nonce: nonce})
	for _, s := range reports {
		p := l.named(s.To)
		fits := p != nil && len(payload)+wire.CarriedReportLen <= f.Host.MTU()
		if fits {
			payload = wire.AppendCarriedReport(payload, s.Report, f.key(p), f.Self, p.Name)
		}
		if !fits || !s.Carried {
			left = append(left, s)
		}
	}
	return payload, left
}

// after is what waits for a job. Without a loop there is nobody to tell.
func (f *Fastdp) after(l *SessionLoop, then fastThen, now time.Time) {
	for _, a := range then.lower {
		if f.lowering[a]--; f.lowering[a] > 0 {
			continue
		}
		if delete(f.lowering, a); !f.Core.Encrypts(a) { // the path may have been tried again while the job waited
			f.Encryption.Lower(a, now)
		}
	}
	for _, n := range then.moved {
		if f.moving[n]--; f.moving[n] == 0 {
			delete(f.moving, n)
		}
	}
	if l == nil {
		return
	}
	for _, n := range then.moved {
		if p := l.named(n); p != nil {
			p.news = true
		}
	}
	for _, s := range then.reports {
		l.sendReport(s)
	}
}

// admit lets in those that are tried or on, and sends them heartbeats. Nobody is let in where the rules cannot be changed,
// so that then nobody comes to be on.
func (f *Fastdp) admit(allow, heartbeats []netip.Addr) {
	if err := f.Kernel.Allow(allow); err != nil {
		f.Log.Warn("cannot change who may use the kernel path", "err", err)
	}
	for _, a := range f.heartbeats {
		if !slices.Contains(heartbeats, a) {
			f.warn(f.Kernel.SetHeartbeat(a, false))
		}
	}
	for _, a := range heartbeats {
		if !slices.Contains(f.heartbeats, a) {
			f.warn(f.Kernel.SetHeartbeat(a, true))
		}
	}
	f.heartbeats = heartbeats
}

func (f *Fastdp) warn(err error) {
	if err != nil {
		f.Log.Warn("the kernel path is not as it should be", "err", err)
	}
}

// move takes a peer from one set to the other. For a moment it is in neither: before it is in a set, the TAP's queue is
// empty of frames that were sent while it was in the other. So a frame for everybody may miss it, and never comes twice.
//
// The moment is one call of the kernel, in which it changes the flood list, and on the way off the TAP's queue: which of the
// frames of that moment the kernel has sent nobody can tell, so none is sent again. Frames to one station follow later.
func (f *Fastdp) move(m fastMove) {
	if m.On {
		f.take(m.p, m.At, true)
		f.DP.Drain()
		f.bypass(m.p, true)
		if err := errors.Join(f.Kernel.SetFlood(m.At, true), f.share(m.p, m.At, true)); err != nil {
			f.warn(err)
			f.bypass(m.p, false) // what is for everybody goes on going by us
		}
		f.Log.Info("on the kernel path", "peer", m.Name, "at", m.At)
		return
	}
	f.warn(errors.Join(f.Kernel.SetFlood(m.At, false), f.share(m.p, m.At, false)))
	f.DP.Drain()
	f.bypass(m.p, false)
	f.take(m.p, m.At, false)
	for _, a := range append(slices.Clone(m.Froms), m.At) {
		f.warn(f.Kernel.Forget(a))
	}
	f.Log.Info("off the kernel path", "peer", m.Name, "at", m.At, "why", m.Why)
}

// share says whether the kernel sends to a peer what is for everybody in a segment. The switch is told with bypass.
func (f *Fastdp) share(p *peerState, at netip.Addr, on bool) error {
	return f.Kernel.Share(at, on && p != nil && p.Segments.Load())
}

// take says whether frames to one station behind a peer go by the kernel, if they come to us at all.
func (f *Fastdp) take(p *peerState, at netip.Addr, on bool) {
	if p == nil {
		return
	}
	by := datapath.ExitSession
	if on {
		by = datapath.ExitTunnel + datapath.Exit(fastdp.TunnelTo(at))
	}
	p.Exit.Store(uint32(by))
}

// bypass says whether the kernel sends to a peer what is for everybody.
func (f *Fastdp) bypass(p *peerState, on bool) {
	if p != nil {
		f.DP.Switch.Bypass(p.Port, on && !f.sparse)
		f.DP.Segments.Bypass(p.Port, on && !f.sparse)
	}
}

// spread follows the network's size: in a sparse one what is for everybody is flooded by neighbours, and not by the kernel.
func (f *Fastdp) spread(l *SessionLoop, sparse bool) {
	if f.Core == nil || f.sparse == sparse {
		return
	}
	f.queue.settle()
	f.sparse = sparse
	if sparse {
		f.warn(f.Kernel.Broadcast(false))
		f.DP.Drain()
	}
	for _, p := range l.Book.peers {
		on, _ := f.state(p.Name)
		f.bypass(p, on)
	}
	if !sparse {
		f.warn(f.Kernel.Broadcast(true))
	}
}

// movedStation tells the kernel where a station is whose frames come to us although its peer is on the kernel path.
func (f *Fastdp) movedStation(l *SessionLoop, s datapath.MovedStation, now time.Time) {
	p := l.Book.ports[s.Port]
	if f.Core == nil || p == nil {
		return
	}
	at := f.Core.At(p.Name)
	if on, _ := f.state(p.Name); !on || now.Sub(f.learned[fastStation{mac: s.MAC, segment: s.Segment}]) < learnAgain {
		return
	}
	maps.DeleteFunc(f.learned, func(_ fastStation, when time.Time) bool { return now.Sub(when) >= learnAgain })
	f.learned[fastStation{mac: s.MAC, segment: s.Segment}] = now
	f.enqueue(l, fastJob{learn: &fastStation{mac: s.MAC, segment: s.Segment, at: at}})
}

const keyFast = "fastdp" // who is on the kernel path, see peer.FastAdopt

// NotToBeUsed is the reason that --fastdp-encryption makes.
func NotToBeUsed(what string) string { return what + " is not to be used (--fastdp-encryption)" }

// Adopt takes up what an earlier daemon left. The caller fills in what in says of this daemon: Sealed, Scope, Secrets and SameTargets.
func (f *Fastdp) Adopt(now time.Time, in peer.FastAdopt) error {
	saved, _, err := f.Store.Get(keyFast)
	if err != nil {
		return err
	}
	flooded, err := f.Kernel.Flooded()
	if err != nil {
		return err
	}
	if err := f.Kernel.Broadcast(true); err != nil {
		return err
	}
	in.Saved, in.Flooded = saved, flooded
	for _, a := range flooded {
		switch {
		case f.Encryption.Has(a):
			in.Encrypted = append(in.Encrypted, a)
		case !f.clearAt(a, in.Sealed):
			in.Barred = append(in.Barred, a)
		}
	}
	f.Core, f.queue = peer.NewFastPaths(f.Self, rand.Reader), newFastQueue()
	f.fastMemory = newFastMemory()
	f.heartbeats = flooded // whoever is flooded to has had heartbeats as well
	for _, a := range flooded {
		f.warn(f.Kernel.SetHeartbeat(a, true)) // which the kernel knows, and this daemon does not
	}
	eff := f.Core.Step(now, in)
	f.perform(nil, eff)
	f.Encryption.Keep(eff.Heartbeats, now)
	return nil
}

// Resign takes the peers off the kernel path that the next daemon must not take over. Run and Fastdp.Run must have ended.
func (l *SessionLoop) Resign() {
	f, now := l.Fast, time.Now()
	if f.Core == nil {
		return
	}
	eff := f.Core.Step(now, peer.FastStop{Scope: l.scope()})
	if f.perform(nil, eff); len(eff.Lower) > 0 {
		f.Encryption.Apply(now) // WireGuard accepts packets from a peer until it is removed
	}
}

// clearAt tells whether clear text may go to an address.
func (f *Fastdp) clearAt(a netip.Addr, sealed bool) bool {
	if encryption.IsTunnel(a) {
		return false // nobody says which peer's it is
	}
	return !sealed || slices.ContainsFunc(f.Trusted, func(p netip.Prefix) bool { return p.Contains(a) })
}
