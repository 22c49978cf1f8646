package paths

import (
	"crypto/rand"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/peer"
	"weave.example/weave/runtime/encryption"
)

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
		f.complain(f.Kernel.SetHeartbeat(a, true)) // which the kernel knows, and this daemon does not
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
