package dataplane

import (
	"fmt"
	"time"

	"weave.example/weave/peer"
)

// probeSizes begins a round of MTU probes on a candidate and returns their sizes. The kernel refuses a datagram once its first hop has
// shrunk, but gives no notice when it grows, so it is asked again before larger sizes are probed.
func (l *SessionLoop) probeSizes(p *peerState, w peer.Candidate, now time.Time) []int {
	mtu := p.paths.MTU(w)
	if w.Kind == peer.CandidateDirect && mtu.RaiseDue(now) {
		mtu.SetCeiling(l.measure(w.Addr))
	}
	return mtu.Round(now)
}

// showNarrow adds to a report that a direct path is too narrow for the packets of the peer's containers.
func (p *peerState) showNarrow(r *pathReport) {
	if r.Kind != peer.CandidateDirect || r.Fit == 0 || r.mtu >= p.desired.mtu || r.Kernel.IsValid() {
		return
	}
	if r.why != "" {
		r.why += "; "
	}
	r.why += fmt.Sprintf("path MTU too small: packets above %d bytes are split", r.mtu)
}
