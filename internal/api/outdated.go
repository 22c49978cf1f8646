package api

import (
	"fmt"
	"regexp"
)

// OldestVersion is the first release whose daemon this program can call, and take over from. The packages' scripts know it too.
const OldestVersion = "0.6.0"

// IsOutdated reports whether a daemon's version is that of a release before OldestVersion.
func IsOutdated(version string) bool { return regexp.MustCompile(`^0\.[1-5]\.`).MatchString(version) }

// Outdated returns the refusal of a daemon before OldestVersion. daemon is the subject of the sentence.
func Outdated(daemon string) error {
	return fmt.Errorf("%s is older than %s, so nothing was done.\n"+
		"Upgrade through %[2]s, or run 'weave stop', reboot, and launch with the same options", daemon, OldestVersion)
}
