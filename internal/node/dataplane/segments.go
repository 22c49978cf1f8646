package dataplane

import (
	"maps"
	"net/netip"
	"slices"

	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/peer"
)

// Agree sets the segments whose frames are exchanged with each peer; see networks.View.Agreed. A peer that is
// not listed keeps its segments. disputed is for Dataplane.Disputed. Agree is safe for concurrent use and never blocks.
func (l *SessionLoop) Agree(segments map[peer.Name][]uint16, disputed []uint16) {
	l.DP.Disputed.Store(&datapath.SegmentSet{Some: disputed})
	if old := l.agreed.Swap(&segments); old == nil || !maps.EqualFunc(*old, segments, slices.Equal) {
		queue.Wake(l.Wake)
	}
}

// segmentsOf returns the segments that a peer should have, or nil if they are not known.
func (l *SessionLoop) segmentsOf(p *peerState) *datapath.SegmentSet {
	if agreed := l.agreed.Load(); agreed != nil {
		if list, known := (*agreed)[p.Name]; known {
			return &datapath.SegmentSet{Some: list}
		}
	}
	return nil
}

// syncSegments updates the segments of a peer, in user space and in the kernel. While they are not known, an adopted kernel path keeps those
// that it had.
func (l *SessionLoop) syncSegments(p *peerState) {
	on, _ := l.Fast.state(p.Name)
	if !p.inSegments {
		p.inSegments = true
		if l.Fast.active() {
			l.Fast.queue.settle() // a pending move would change the bypass
		}
		l.DP.Segments.AddPeer(p.Port, on && !l.Fast.sparse)
	}
	want := l.segmentsOf(p)
	if want == nil || want.Equal(p.Agreed.Load()) {
		return
	}
	p.Agreed.Store(want)
	if on {
		l.Fast.enqueue(l, fastJob{share: &fastShare{l.Fast.Core.At(p.Name), want}})
	}
}

// shareWithAbsent updates the segments of the peers that are on the kernel path although their daemons are gone.
func (l *SessionLoop) shareWithAbsent() {
	agreed := l.agreed.Load()
	if agreed == nil {
		return
	}
	for name, list := range *agreed {
		if on, _ := l.Fast.state(name); on && l.named(name) == nil {
			l.Fast.enqueue(l, fastJob{share: &fastShare{l.Fast.Core.At(name), &datapath.SegmentSet{Some: list}}})
		}
	}
}

// fastShare lists the segments that the kernel floods to a peer's address.
type fastShare struct {
	at       netip.Addr
	segments *datapath.SegmentSet
}
