package clients

import (
	"cmp"
	"strings"
)

// evictFor forgets the oldest removal to make room for next, and reports whether it did. It does not if next is an even older removal.
func (c *Core) evictFor(next *item) bool {
	oldest := next
	for _, i := range c.items {
		if !i.removed.IsZero() && (oldest.removed.IsZero() || cmp.Or(i.removed.Compare(oldest.removed), strings.Compare(i.id, oldest.id)) < 0) {
			oldest = i
		}
	}
	if oldest == next {
		return false
	}
	delete(c.items, oldest.key)
	c.fx.Save = append(c.fx.Save, Save{Key: oldest.key.String()})
	c.own = append(c.own, entry{Key: oldest.key, Value: oldest, Removed: true}) // the log may be full too
	return true
}
