package policy

// Limits on versions from other peers, so that one message cannot exhaust the version space.
const (
	plainVersions     = 1 << 40 // accepted whatever the clock says
	versionsPerSecond = 1 << 20 // further versions accepted per second since 1970
)

// plausible reports whether a policy can have reached a version by now. The limit grows with time, and the successor of the local version
// is always accepted, so a forged version cannot block later updates.
func (c *Core) plausible(version uint64) bool {
	highest := plainVersions + uint64(max(c.now.Unix(), 0))*versionsPerSecond
	return version > 0 && (version <= highest || version-1 == c.doc.Version)
}
