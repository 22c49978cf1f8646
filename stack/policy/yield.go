package policy

import (
	"slices"
	"time"

	"weave.example/weave/peer"
)

// Yield replaces the document by that of a network that this peer is about to join, whatever their versions are. It ends the endpoints of
// former peers. No peer may be reachable, or the old document would return.
type Yield struct{ Document Document }

func (Yield) input() {}

// Same reports whether d and other are copies of one document.
func (d *Document) Same(other *Document) bool { return !d.newer(other) && !other.newer(d) }

// Yielded returns the document that Yield would leave, so that the caller can save it first.
func (c *Core) Yielded(now time.Time, network Document) Document {
	if c.doc.Same(&network) {
		return c.doc
	}
	if network.Version == 0 {
		return Document{}
	}
	network.Adopted = now
	network.Before = nil
	network.Overruled = nil
	return network
}

// yield adopts a network's document, and returns the peers to forget.
func (c *Core) yield(network Document, fx *Effects) (former []peer.Name) {
	if c.doc.Same(&network) {
		return nil
	}
	c.doc = c.Yielded(c.now, network)
	fx.Save = new(c.doc)
	return slices.DeleteFunc(slices.Collect(c.log.Origins()), func(n peer.Name) bool { return n == c.cfg.Name })
}
