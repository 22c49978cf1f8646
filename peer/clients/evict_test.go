package clients

import (
	"strconv"
	"testing"
	"time"
)

func TestRemovedClientsMakeRoom(t *testing.T) {
	n := newNetwork(t, 1)
	h := n.hosts[0]
	first := n.must(h, Add{Client: n.client("first", 1)}, "")
	n.must(h, Remove{Name: "first"}, "")
	oldest := h.items[key{id: first.ID}]
	for i := range maxItems - 1 {
		later := *oldest
		later.id = strconv.Itoa(i)
		later.removed = later.removed.Add(time.Second)
		h.items[later.key] = &later
	}
	if fault := h.Step(n.now, Add{Client: n.client("next", 2)}).Reply.Fault; fault != "" {
		t.Fatal(fault)
	}
	if h.merge(oldest) || h.items[oldest.key] != nil || len(h.items) != maxItems {
		t.Errorf("the oldest removal stays or returns, among %d items", len(h.items))
	}
}
