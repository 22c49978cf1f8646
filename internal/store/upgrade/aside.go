package upgrade

import (
	"maps"
	"slices"
	"strings"
)

// In format 1, a launch without the stored password was open, and set a copy of the closed network's state aside.
const (
	asidePrefix = "aside/"   // followed by a key of the copy
	keyMovedOn  = "moved-on" // in the copy: a member of the closed network has given the open one a password
)

var (
	// copied lists the key prefixes of what the copy replaces.
	copied = []string{
		keySecrets, keyLaunchSecrets, "invitations", "joined", "mesh/",
		"ipam/", "policy/", "network/", "occupants/", "confirmed/", "uses/", "client/", "dns/",
	}
	// notCopied lists the exceptions, which describe the host and its containers.
	notCopied = []string{"mesh/version", "ipam/holding/"}
)

// endOpenRun brings the copy back, because strangers may have changed the open run's state. That state stays only if the owner has closed
// it since, with a launch or as a new network.
func endOpenRun(values, aside map[string][]byte) {
	closed := presharedKeys(aside[keySecrets])
	current := slices.DeleteFunc(presharedKeys(values[keySecrets]), func(k presharedKey) bool { return k == presharedKey{} })
	_, learnt := values[keySecretsLearnt]
	_, movedOn := aside[keyMovedOn]
	same := slices.ContainsFunc(current, func(k presharedKey) bool { return slices.Contains(closed, k) })
	if len(closed) == 0 || len(current) > 0 && (movedOn || same || !learnt) {
		return
	}
	maps.DeleteFunc(values, func(key string, _ []byte) bool { return hasPrefixIn(key, copied) && !hasPrefixIn(key, notCopied) })
	delete(aside, keyMovedOn)
	maps.Copy(values, aside)
}

func hasPrefixIn(key string, prefixes []string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
}
