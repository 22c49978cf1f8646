package single

import (
	"testing"

	"weave.example/weave/peer"
)

func TestEmptyStatementsMakeRoom(t *testing.T) {
	w := newWorld(t)
	for i := range maxHosts - 1 {
		s := statement{Host: peer.Name{4, byte(i), byte(i >> 8)}, Version: 1}
		w.hosts[1].disk[s.Host] = encode(s)
	}
	w.boot(1)
	w.settle()
	w.starts(0, db("a"), true)
	w.starts(1, db("b"), false)
}
