package policy

import "weave.example/weave/peer"

// Listed reports whether a peer has sent all its endpoints, and its document with them.
func (c *Core) Listed(n peer.Name) bool { return c.log.Listed(n) }
