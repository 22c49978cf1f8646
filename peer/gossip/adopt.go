package gossip

import "weave.example/weave/peer"

// Adopt returns the changes to this peer's log that keep each of the values in the log of one reachable peer. It lets values that all
// peers store outlive their origin. This peer adopts a value that no log has, and gives one up if a peer with a lower name has it too.
// It also removes its entries that values lacks, unless keep returns true for them.
func (l *Log[K, V]) Adopt(values map[K]V, keep func(K) bool) (changes []Entry[K, V]) {
	publisher := map[K]peer.Name{}
	for _, n := range append([]peer.Name{l.cfg.Name}, l.others...) {
		for k, v := range l.Entries(n) {
			if want, ok := values[k]; ok && l.cfg.Equal(want, v) && (publisher[k].IsZero() || n.Compare(publisher[k]) < 0) {
				publisher[k] = n
			}
		}
	}
	for k, v := range l.Entries(l.cfg.Name) {
		if _, ok := values[k]; !ok && !keep(k) || publisher[k] != l.cfg.Name && !publisher[k].IsZero() {
			changes = append(changes, Entry[K, V]{Key: k, Value: v, Removed: true})
		}
	}
	for k, v := range values {
		if publisher[k].IsZero() {
			changes = append(changes, Entry[K, V]{Key: k, Value: v})
		}
	}
	return changes
}
