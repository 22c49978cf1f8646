package ipam

// forgetHandedOver removes from the peers' reported usage the space that they have just handed over. A successor would otherwise grant it
// back to a peer that is leaving. One that stays claims its addresses. It must be called before c.segs follows the ring.
func (c *Core) forgetHandedOver() {
	for _, s := range c.segs {
		o := c.peers.heard[s.Owner.Name]
		if o != nil && len(o.used) > 0 && c.ring.Removed(s.Owner) && o.incarnation <= s.Owner.Incarnation && o.genesis == c.ring.genesis.ID() {
			o.used = without(o.used, s.span())
		}
	}
}
