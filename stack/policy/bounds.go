package policy

// What other peers say is bounded, so that one message neither ends the versions that there are nor is answered with thousands.
const (
	plainVersions = 1 << 40 // believed by any clock
	versionsAtOne = 1 << 20 // a second: more than anybody sets
)

// plausible tells whether a policy can have got to a version by now. The bound grows with time, and the version after ours is always one, so
// that there is a next one whatever somebody has made up.
func (c *Core) plausible(version uint64) bool {
	highest := plainVersions + uint64(max(c.now.Unix(), 0))*versionsAtOne
	return version > 0 && (version <= highest || version-1 == c.doc.Version)
}
