package gossip

import "weave.example/weave/peer"

// sendReceipt tells a peer how much of its log this peer holds.
func (l *Log[K, V]) sendReceipt(to peer.Name, answer bool) {
	l.send(to, Message[K, V]{Receipt: &Receipt{Sender: l.Held(l.cfg.Name), Receiver: l.Held(to), Answer: answer}})
}

// receipt handles a receipt. It counts only if this peer holds all that its sender had written by then.
func (l *Log[K, V]) receipt(from peer.Name, o *origin[K, V], r *Receipt) {
	if r.Sender.Incarnation != o.incarnation || r.Receiver.Incarnation != l.cfg.Incarnation {
		l.counters.Stale++
		return
	}
	o.head = max(o.head, r.Sender.Version)
	l.wake(o)
	if o.listed == nil && o.known >= r.Sender.Version {
		l.fx.Confirmed = append(l.fx.Confirmed, Confirmation{from, r.Receiver.Version})
	}
	if !r.Answer {
		l.sendReceipt(from, true)
	}
}
