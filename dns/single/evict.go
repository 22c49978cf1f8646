package single

import "cmp"

// evictFor forgets the oldest statement without claims to make room for one with claims, and reports whether it did.
func (c *Core) evictFor(next *statement) bool {
	if len(next.Claims) == 0 {
		return false
	}
	var oldest *statement
	for n, s := range c.all {
		if len(s.Claims) == 0 && n != c.cfg.Name && (oldest == nil || cmp.Or(cmp.Compare(s.Version, oldest.Version), n.Compare(oldest.Host)) < 0) {
			oldest = s
		}
	}
	if oldest == nil {
		return false
	}
	delete(c.all, oldest.Host)
	c.fx.Save[oldest.Host] = nil
	return true
}
