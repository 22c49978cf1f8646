package networks

import (
	"cmp"
	"strings"
)

// evictFor forgets the oldest removal to make room for next, and reports whether it did. It does not if next is an even older removal.
func (c *Core) evictFor(next *record) bool {
	oldest := next
	for _, r := range c.records {
		if r.Removed && (!oldest.Removed || cmp.Or(r.removed.Compare(oldest.removed), strings.Compare(r.ID, oldest.ID)) < 0) {
			oldest = r
		}
	}
	if oldest == next {
		return false
	}
	delete(c.records, oldest.ID)
	c.fx.Save = append(c.fx.Save, Save{ID: oldest.ID})
	c.sweepSoon()
	return true
}
