package dataplane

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

	"weave.example/weave/internal/node/dataplane/datapath"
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
	// learnAgain is the minimum interval between two updates of the kernel's entry for one MAC address.
	learnAgain = time.Second
	// Ageing is how long the bridge remembers a MAC address (include/uapi/linux/if_bridge.h). The user-space switch must not remember it
	// longer, or it would send frames to a location that only the kernel knew to be outdated.
	Ageing = 300 * time.Second
)

// Fastdp connects peer.FastPaths with the kernel and the data plane. It belongs to the session loop, except that its worker owns heartbeats
// and failures, and reads sparse while jobs are pending.
//
// A peer's set decides who floods to it. Unicast frames follow the bridge's table. If one reaches user space although its peer is in the
// kernel's set, the bridge's entry is missing or outdated. The frame is then put into the tunnel, so that the remote kernel learns from it,
// and the bridge's entry is corrected.
type Fastdp struct {
	Core   *peer.FastPaths // nil if there is no kernel path; Off has the reason
	Kernel *fastdp.Path
	// Wireguard encrypts VXLAN where IPsec cannot. It is nil if there is no device.
	Wireguard *wireguard.Device
	// AddWireGuard creates the WireGuard device and adds it to Kernel, or returns why it cannot. It is nil once the host has a
	// password.
	AddWireGuard func() (*wireguard.Device, string)
	Off          string

	DP     *datapath.Dataplane
	Store  *store.Store
	Log    *slog.Logger
	Self   peer.Name
	Secret [32]byte // X25519
	Host   *netlink.Host
	FastRules
	Encryption *manager.Manager // nil if there is no kernel path
	Carried    Carried
	queue      *fastQueue

	heartbeats []netip.Addr // the addresses that get heartbeats
	sparse     bool
	failures   fastFailures
	fastMemory
}

// fastMemory is the session loop's state about peers and stations.
type fastMemory struct {
	learned  map[fastStation]time.Time // when the kernel's entry was last updated; the key has no address
	moving   map[peer.Name]int         // number of pending moves
	opening  map[peer.Name]int         // number of pending jobs that begin to probe it
	lowering map[netip.Addr]int        // number of pending jobs that end an address's encryption
	knocked  time.Time                 // when a peer's kernel was last asked for a sign of life
}

func newFastMemory() fastMemory {
	return fastMemory{learned: map[fastStation]time.Time{}, moving: map[peer.Name]int{}, opening: map[peer.Name]int{}, lowering: map[netip.Addr]int{}}
}

// FastRules are the operator's settings for the kernel path.
type FastRules struct {
	Port    uint16         // of data sessions; the kernel path uses the next port
	Trusted []netip.Prefix // subnets that may get clear text despite a password
	Auto    bool           // the MTU follows the paths
}

// active reports whether the host has a kernel path.
func (f *Fastdp) active() bool { return f.Core != nil }

// UseWireGuard hands a device to the encryption manager. If device is nil, why is the reason.
func (f *Fastdp) UseWireGuard(device *wireguard.Device, why string) {
	if f.Wireguard = device; device != nil {
		f.Encryption.Tunnels = manager.OpenTunnels(device, f.Secret, time.Now(), f.Log)
	} else {
		f.Encryption.Tunnels = manager.NoTunnels(why)
	}
}

// Run is the worker. It executes jobs until ctx ends.
func (f *Fastdp) Run(ctx context.Context) error {
	if f.Core != nil {
		f.work(ctx)
	}
	return nil
}

// Close closes the daemon's sockets. The kernel keeps forwarding. f may be nil.
func (f *Fastdp) Close() {
	if f != nil && f.Kernel != nil {
		f.Kernel.Close()
	}
	if f != nil && f.Wireguard != nil {
		f.Wireguard.Close()
	}
}

// state reports whether a peer is on the kernel path, and otherwise the reason.
func (f *Fastdp) state(n peer.Name) (on bool, why string) {
	if f.Core == nil {
		return false, f.Off
	}
	s, why := f.Core.State(n)
	return s == wire.FastOn, why
}

// carries is like state, but reports a peer as on only after the worker has finished moving it.
func (f *Fastdp) carries(n peer.Name) (on bool, why string) {
	if on, why = f.state(n); on && f.moving[n] > 0 {
		return false, "the kernel path is being set up"
	}
	return on, why
}

// key returns the key for the reports exchanged with a peer. It is cached, because there are several reports a second.
func (f *Fastdp) key(p *peerState) *[32]byte {
	if p.reportKey != nil {
		return p.reportKey
	}
	shared, err := curve25519.X25519(f.Secret[:], p.Remote.Key[:])
	if err != nil { // cannot happen: the session machine refuses such keys
		return &[32]byte{}
	}
	key := wire.FastKey(shared)
	p.reportKey = &key
	return p.reportKey
}

// perform carries out the core's effects in order. Encryption comes first and at once, because session keys need its policies. The slow
// changes go to the worker. Whatever depends on them follows in after. Heartbeats and all other reports never wait for earlier jobs: a
// slow worker would look like a broken path.
func (f *Fastdp) perform(l *SessionLoop, eff peer.FastEffects) {
	now := time.Now()
	for _, s := range eff.Raise {
		p := l.named(s.Name)
		if encryption.IsTunnel(s.At) {
			f.Encryption.Tunnels.Raise(s.At, p.forEncryption(), l.fastEndpoint(p, now), now)
		} else {
			f.Encryption.Raise(s.At, p.forEncryption())
		}
	}
	if len(eff.Raise) > 0 || eff.Changed {
		f.Encryption.Apply(now)
	}
	j := fastJob{save: eff.Save, admit: eff.Changed, knocks: eff.Knocks, inspect: eff.Inspect, then: fastThen{opened: eff.Opened}}
	if len(eff.Knocks) > 0 {
		f.knocked = now
	}
	for _, n := range eff.Opened {
		f.opening[n]++
	}
	var prompt []peer.FastSend
	for _, s := range eff.Reports {
		if l == nil || s.Report.State == wire.FastOff || f.opening[s.To] > 0 {
			j.then.reports = append(j.then.reports, s)
		} else {
			prompt = append(prompt, s)
		}
	}
	if eff.Heartbeat != nil {
		j.heartbeat, prompt = f.heartbeat(l, *eff.Heartbeat, prompt)
		if len(eff.Opened) == 0 || !f.queue.quiet() { // otherwise it follows the new peers' admission
			f.beat(j.heartbeat)
			j.heartbeat = nil
		}
	}
	for _, s := range prompt {
		l.sendReport(s)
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

// enqueue hands a job to the worker. It runs the job itself if the job is quick and nothing is pending, if the worker has ended, or if l is
// nil because the loop is not running.
func (f *Fastdp) enqueue(l *SessionLoop, j fastJob) {
	if j.empty() || l != nil && !(j.quick() && f.queue.quiet()) && f.queue.put(j) {
		return
	}
	f.do(&j)
	f.after(l, j.then, time.Now())
}

// do executes the worker's part of a job.
func (f *Fastdp) do(j *fastJob) {
	if j.save != nil {
		f.Store.Keep(store.Save{Key: keyFast, Value: j.save})
	}
	if j.admit {
		f.admit(j.allow, j.heartbeats)
	}
	for _, m := range j.moves {
		f.move(m)
	}
	if j.share != nil {
		f.reshare(*j.share)
	}
	if j.repeat {
		f.failures.repeat(f.Log)
	}
	if j.heartbeat != nil {
		f.beat(j.heartbeat)
	}
	for _, k := range j.knocks {
		if err := f.Kernel.Knock(k.At, k.Name, k.Hosts); err != nil {
			f.Log.Debug("cannot probe a peer's kernel", "peer", k.Name, "err", err)
		}
	}
	if j.learn != nil {
		if err := f.Kernel.LearnIn(uint16(j.learn.segment), j.learn.mac, j.learn.at); err != nil {
			f.Log.Debug("cannot update the kernel's entry for a MAC address", "err", err)
		}
	}
	if j.inspect {
		j.then.inspected = f.inspect()
	}
}

// beat sends a heartbeat. If that keeps failing, the peers leave the path.
func (f *Fastdp) beat(payload []byte) {
	if err := f.Kernel.Heartbeat(payload); err != nil {
		f.Log.Debug("heartbeat", "err", err)
	}
}

// inspect finds out which paths the kernel uses. It returns nil if that fails, so that no busy peer counts as idle.
func (f *Fastdp) inspect() *peer.FastInspected {
	began := time.Now()
	used, err := f.Kernel.Used()
	if err != nil {
		f.Log.Debug("cannot find the idle peers on the kernel path", "err", err)
		return nil
	}
	return &peer.FastInspected{Began: began, Used: used}
}

// heartbeat builds a heartbeat with as many reports as fit. It also returns the reports that must be sent over the session.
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

// after does the session loop's part of a finished job. With a nil loop it sends no reports.
func (f *Fastdp) after(l *SessionLoop, then fastThen, now time.Time) {
	for _, a := range then.lower {
		if f.lowering[a]--; f.lowering[a] > 0 {
			continue
		}
		if delete(f.lowering, a); !f.Core.Encrypts(a) { // the path may have been tried again while the job waited
			f.Encryption.Lower(a, now)
		}
	}
	countDown(f.opening, then.opened)
	countDown(f.moving, then.moved)
	if then.inspected != nil {
		f.Core.Step(now, *then.inspected)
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

// countDown decrements the counts of some peers, and deletes those that reach zero.
func countDown(counts map[peer.Name]int, names []peer.Name) {
	for _, n := range names {
		if counts[n]--; counts[n] == 0 {
			delete(counts, n)
		}
	}
}

// admit allows VXLAN from the peers that are on the path or being probed, and updates the heartbeat list. If the rules cannot be changed,
// new peers stay blocked and so never get onto the path.
func (f *Fastdp) admit(allow, heartbeats []netip.Addr) {
	f.try(fastChange{text: textAllow}, func() error { return f.Kernel.Allow(allow) })
	for _, a := range f.heartbeats {
		if !slices.Contains(heartbeats, a) {
			f.setHeartbeat(a, false)
		}
	}
	for _, a := range heartbeats {
		if !slices.Contains(f.heartbeats, a) {
			f.setHeartbeat(a, true)
		}
	}
	f.heartbeats = heartbeats
}

func (f *Fastdp) setHeartbeat(a netip.Addr, on bool) {
	f.try(fastChange{textHeartbeat, a}, func() error { return f.Kernel.SetHeartbeat(a, on) })
}

func (f *Fastdp) broadcast(on bool) {
	f.try(fastChange{text: textBroadcast}, func() error { return f.Kernel.Broadcast(on) })
}

// move takes a peer from one set to the other. In between it is in neither, and the TAP's queue is drained of the frames from before. A
// broadcast may therefore miss the peer, but never arrives twice.
//
// The gap lasts for one change of the kernel's flood list, plus the drain when the peer leaves the path. It is unknown which frames the
// kernel sent during the gap, so none is sent again. Unicast frames change paths later.
func (f *Fastdp) move(m fastMove) {
	if m.On {
		f.take(m.p, m.At, true)
		f.try(fastChange{textFlood, m.At}, func() error { return f.flood(m) })
		f.Log.Info("on the kernel path", "peer", m.Name, "at", m.At)
		return
	}
	f.failures.record(f.Log, fastChange{textShare, m.At}, nil, nil)
	f.try(fastChange{textFlood, m.At}, func() error { return f.unflood(m.At) })
	f.DP.Drain()
	f.bypass(m.p, false)
	f.take(m.p, m.At, false)
	for _, a := range append(slices.Clone(m.Froms), m.At) {
		f.try(fastChange{textForget, a}, func() error { return f.Kernel.Forget(a) })
	}
	f.Log.Info("off the kernel path", "peer", m.Name, "at", m.At, "why", m.Why)
}

// flood leaves the flooding to a peer to the kernel. If that fails, user space keeps flooding.
func (f *Fastdp) flood(m fastMove) error {
	f.DP.Drain()
	f.bypass(m.p, true)
	err := errors.Join(f.Kernel.SetFlood(m.At, true), f.share(m.p, m.At))
	if err != nil {
		err = errors.Join(err, f.unflood(m.At))
		f.bypass(m.p, false)
	}
	return err
}

// unflood takes an address off all flood lists.
func (f *Fastdp) unflood(at netip.Addr) error {
	return errors.Join(f.Kernel.SetFlood(at, false), f.Kernel.Share(at, false))
}

// reshare changes the segments that flood to an address. ShareIn makes only the changes since its last call, so a repetition starts anew.
func (f *Fastdp) reshare(s fastShare) {
	anew := func() error { return errors.Join(f.Kernel.Share(s.at, false), f.Kernel.ShareIn(s.at, s.segments.Has)) }
	change := fastChange{textShare, s.at}
	if f.failures.changes[change] != nil {
		f.try(change, anew)
		return
	}
	f.failures.record(f.Log, change, f.Kernel.ShareIn(s.at, s.segments.Has), anew)
}

// share makes the kernel flood the frames of a peer's segments to it. bypass makes the matching change in the switch.
func (f *Fastdp) share(p *peerState, at netip.Addr) error {
	if p == nil {
		return f.Kernel.Share(at, false)
	}
	return f.Kernel.ShareIn(at, p.Agreed.Load().Has)
}

// take sets whether user space puts unicast frames for a peer into the kernel's tunnel.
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

// bypass sets whether the switch leaves flooding to a peer to the kernel.
func (f *Fastdp) bypass(p *peerState, on bool) {
	if p != nil {
		f.DP.Switch.Bypass(p.Port, on && !f.sparse)
		f.DP.Segments.Bypass(p.Port, on && !f.sparse)
	}
}

// spread adapts flooding to the network's size. In a sparse network neighbours flood, and the kernel does not.
func (f *Fastdp) spread(l *SessionLoop, sparse bool) {
	if f.Core == nil || f.sparse == sparse {
		return
	}
	f.queue.settle()
	f.sparse = sparse
	if sparse {
		f.broadcast(false)
		f.DP.Drain()
	}
	for _, p := range l.Book.peers {
		on, _ := f.state(p.Name)
		f.bypass(p, on)
	}
	if !sparse {
		f.broadcast(true)
	}
}

// movedStation updates the kernel's entry for a station whose frames reach user space although its peer is on the kernel path.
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

const keyFast = "fastdp" // store key for the peers on the kernel path, see peer.FastAdopt

// NotToBeUsed returns the reason to show when --fastdp-encryption excludes a method.
func NotToBeUsed(what string) string { return what + " is not to be used (--fastdp-encryption)" }

// Adopt takes over the kernel path of an earlier daemon. The caller sets Sealed, Scope, Secrets and SameTargets in in.
func (f *Fastdp) Adopt(now time.Time, in peer.FastAdopt) error {
	saved, _ := f.Store.Get(keyFast)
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
	f.Core, f.queue = peer.NewFastPaths(rand.Reader), newFastQueue()
	f.fastMemory = newFastMemory()
	f.Encryption.Exclusive = len(f.Trusted) == 0
	f.heartbeats = flooded // every address in the flood list has had heartbeats too
	for _, a := range flooded {
		f.setHeartbeat(a, true) // the kernel has the entry, but the new Path does not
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

// clearAt reports whether clear text may be sent to an address.
func (f *Fastdp) clearAt(a netip.Addr, sealed bool) bool {
	if encryption.IsTunnel(a) {
		return false // a tunnel address does not show where the peer is
	}
	return !sealed || slices.ContainsFunc(f.Trusted, func(p netip.Prefix) bool { return p.Contains(a) })
}
