package networks

import (
	"fmt"
	"testing"
	"time"
)

func TestRemovedNetworksMakeRoom(t *testing.T) {
	w := newWorld(t, 1, 1)
	first := create(t, w, 0, Create{Network: Network{Name: "first"}})
	w.step(0, Remove{ID: first.ID})
	c := w.hosts[0].core
	oldest := c.records[first.ID]
	for i := range maxRecords - 1 {
		r := *oldest
		r.ID = fmt.Sprintf("%064x", i)
		r.removed = r.removed.Add(time.Second)
		c.records[r.ID] = &r
	}
	create(t, w, 0, Create{Network: Network{Name: "next"}})
	if c.merge(oldest) || c.records[first.ID] != nil || len(c.records) != maxRecords {
		t.Errorf("the oldest removal stays or returns, among %d records", len(c.records))
	}
}
