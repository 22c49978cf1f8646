package policy

import "slices"

// history returns the documents that d's author knew. Without a record of them, any earlier one may be among them.
func (d *Document) history() []Known {
	if d.Knew == nil {
		return []Known{{d.Author, d.Version}, {Version: d.Version}}
	}
	return d.Knew
}

// related reports whether two documents may have a common ancestor.
func (d *Document) related(other *Document) bool {
	knew := func(a, b *Document) bool {
		return slices.ContainsFunc(b.history(), func(k Known) bool { return covers(a.history(), k) })
	}
	return knew(d, other) || knew(other, d)
}

// original returns d with the version of its command, which is lower if d was reissued.
func (d *Document) original() *Document {
	first := *d
	first.Version = 0
	for _, k := range d.history() {
		first.Version = max(first.Version, k.Version)
	}
	return &first
}

// clears reports whether the order treats d as a clear, as it does an audit that enforces nothing. The protocol also lets a peer reissue
// such an audit like a policy. It then counts as one, or three documents could withstand each other without end.
func (c *Core) clears(d *Document) bool {
	return d.Text == "" || c.cfg.Audited != nil && c.cfg.Audited(d.Text) && d.original().Version == d.Version
}

// withstands reports whether d must stay although a newer document exists. That is a clear from an unrelated network, or an older policy
// that was reissued by a peer that had missed d. Reissues end, because a clear never withstands and a policy only an older command.
func (c *Core) withstands(d, newer *Document) bool {
	switch {
	case !newer.newer(d) || c.clears(d):
		return false
	case c.clears(newer):
		return !d.related(newer)
	}
	return d.related(newer) && d.original().newer(newer.original())
}

// reissued returns d with a version that beats rival. All peers arrive at the same document.
func (d *Document) reissued(rival *Document) Document {
	again := *d
	again.Knew = d.history()
	again.Version = rival.Version + 1
	return again
}

// resolve weighs a received document. If the older of the two must stay, it is reissued first, so that the other is never in force.
func (c *Core) resolve(d Document, fx *Effects) {
	switch {
	case c.withstands(&c.doc, &d):
		c.weigh(c.doc.reissued(&d), fx)
		fx.Send = append(fx.Send, c.doc.broadcast())
	case c.withstands(&d, &c.doc):
		d.Number = c.numberOf(d)
		d = d.reissued(&c.doc)
		fx.Send = append(fx.Send, d.broadcast())
	}
	c.weigh(d, fx)
}

// advertised returns the version that requests and digests name. A clear names none, so that the other peer sends its document.
func (c *Core) advertised() uint64 {
	if c.clears(&c.doc) {
		return 0
	}
	return c.doc.Version
}
