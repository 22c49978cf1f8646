package mesh

import (
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
)

// Restore describes a backup, and returns the changes to it that keep retired passwords out. present is the state that it replaces.
func Restore(backup, present map[string][]byte) (r api.Restored, saves []store.Save) {
	if name := backup[keyName]; len(name) == len(peer.Name{}) {
		r.Name = peer.Name(name).String()
	}
	r.Targets, r.Passwords = strings.Fields(string(backup[meshPrefix+"targets"])), len(secretsIn(backup[keySecrets]))
	closed := func(values map[string][]byte) string { // the prefix of the closed network's keys
		if len(values[asidePrefix+keySecrets]) > 0 {
			return asidePrefix
		}
		return ""
	}
	from, to := closed(present), closed(backup)
	unwanted := append(secretsIn(present[from+keyRetired]), secretsIn(present[from+keyWithdrawn])...)
	r.Outdated = len(present[from+keySecrets]) > 0 && overlap(secretsIn(backup[to+keySecrets]), unwanted)
	if r.Outdated {
		for _, key := range []string{keySecrets, keySecretsCopy, keyLaunchSecrets, keyLearnt, keyDoubts, keyRetired, keyWithdrawn, keyInvitations, keyJoined} {
			saves = append(saves, store.Save{Key: to + key, Value: present[from+key]})
		}
	}
	return r, saves
}
