package policy

import (
	"cmp"
	"slices"
	"time"

	"weave.example/weave/peer"
)

const (
	// versionTick is the time for one step of the version. It is coarse enough to keep versions below plainVersions, which every peer
	// accepts whatever its clock says.
	versionTick = 10 * time.Millisecond
	// firstClockVersion separates counted versions from those of a clock.
	firstClockVersion = 1 << 32
	// lastClockVersion is the highest version that a clock yields, in the year 2144.
	lastClockVersion = plainVersions / 2
)

// Next returns the document that a Set would create, so that the caller can save it first.
func (c *Core) Next(now time.Time, set Set) Document {
	d := Document{Version: c.nextVersion(now), Author: c.cfg.Name, Text: set.Text, Time: now, Number: c.doc.Number + 1, Adopted: now}
	d.Knew = slices.Clone(c.doc.Knew)
	if d.Knew == nil && c.doc.Version > 0 { // its author may have known any document before it
		d.Knew = []Known{{Version: c.doc.Version}}
	}
	if c.doc.Version > 0 { // a reissued document lists only its first version
		d.Knew = append(d.Knew, Known{c.doc.Author, c.doc.Version})
	}
	for _, o := range c.doc.Overruled {
		d.Knew = append(d.Knew, Known{o.Author, o.Version})
	}
	first := d.Version
	if set.Audit { // it directly follows the present document, and counts as reissued if that was
		d.Version = c.doc.Version + 1
		first = c.doc.original().Version + 1
		d.Knew = slices.DeleteFunc(d.Knew, func(k Known) bool { return k.Version >= first })
	}
	d.Knew = condensed(append(d.Knew, Known{d.Author, first}))
	d.Before = c.doc.before(&d)
	return d
}

// nextVersion returns the time in ticks since 1970. If the present version is ahead of that, some clock is wrong. The count then goes on
// from that version, so that later commands still win.
func (c *Core) nextVersion(now time.Time) uint64 {
	ticks := func(since time.Time) uint64 { return uint64(min(max(now.Sub(since)/versionTick, 0), lastClockVersion)) }
	if clock := ticks(time.Unix(0, 0)); clock > c.doc.Version {
		return clock
	}
	if c.doc.Adopted.IsZero() {
		return c.doc.Version + 1
	}
	return c.doc.Version + max(ticks(c.doc.Adopted), 1)
}

// numberOf returns the Number of a document that replaces the present one. A document without one may count in its version.
func (c *Core) numberOf(d Document) uint64 {
	switch {
	case d.Number != 0:
		return d.Number
	case d.Version < firstClockVersion:
		return d.Version
	}
	return c.doc.Number + 1
}

// before returns the Before of a document that replaces d.
func (d *Document) before(next *Document) *string {
	switch {
	case next.original().Same(d.original()):
		return d.Before
	case next.Number != d.Number+1 || d.Version > 0 && next.overrules(d.Command()):
		return nil
	case next.Text == d.Text:
		return d.Before
	}
	return new(d.Text)
}

// condensed keeps the highest version of each author. Beyond maxKnown authors, one entry for all replaces the oldest.
func condensed(list []Known) (out []Known) {
	slices.SortStableFunc(list, func(a, b Known) int { return cmp.Compare(b.Version, a.Version) })
	for _, k := range list {
		if len(out) == maxKnown-1 {
			k.Author = peer.Name{}
		}
		if !covers(out, k) {
			out = append(out, k)
		}
	}
	return out
}

func covers(list []Known, k Known) bool {
	return slices.ContainsFunc(list, func(had Known) bool {
		return (had.Author == k.Author || had.Author.IsZero()) && had.Version >= k.Version
	})
}

// Command returns the command that created the document.
func (d *Document) Command() Command {
	return Command{d.original().Version, d.Author, d.Time, d.Text == "", d.Text}
}

// overrules reports whether d, which has won, was set without knowledge of lost. If d does not say what its author knew, that is evident
// only from an equal version or an earlier time.
func (d *Document) overrules(lost Command) bool {
	if d.Knew != nil {
		return !covers(d.Knew, Known{lost.Author, lost.Version})
	}
	return d.Author != lost.Author && (d.Version == lost.Version || d.Time.Unix() < lost.Time.Unix())
}

// weigh keeps the newer of d and the present document, and notes if the other is overruled.
func (c *Core) weigh(d Document, fx *Effects) {
	if d.newer(&c.doc) {
		d.Number, d.Adopted = c.numberOf(d), c.now
		d.Before = c.doc.before(&d)
		d.Overruled = slices.DeleteFunc(slices.Clone(c.doc.Overruled), func(o Command) bool { return !d.overrules(o) || o.Text != "" && o.Text == d.Text })
		c.doc, d = d, c.doc
		fx.Save = new(c.doc)
	}
	lost := d.Command()
	noted := func(o Command) bool { return o.Author == lost.Author && o.Version >= lost.Version }
	if d.Version == 0 || d.Text == c.doc.Text || !c.doc.overrules(lost) || slices.ContainsFunc(c.doc.Overruled, noted) {
		return
	}
	all := append(slices.Clone(c.doc.Overruled), lost)
	c.doc.Overruled = all[max(len(all)-maxOverruled, 0):]
	fx.Save, fx.Overruled = new(c.doc), []Command{lost}
	// The peers on the winning side may never have seen it. An unrelated clear is never passed on.
	if lost.Author == c.cfg.Name && !c.withstands(c.doc.original(), &d) {
		fx.Send = append(fx.Send, d.broadcast())
	}
}
