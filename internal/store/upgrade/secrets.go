package upgrade

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"
)

// Keys of the passwords. A list of passwords is the concatenation of their pre-shared keys.
const (
	keySecrets       = "secrets"         // the accepted ones
	keySecretsLearnt = "secrets/learnt"  // present if they came from the network
	keyLaunchSecrets = "launch/secrets"  // the sorted IDs of those that launch was given, as "[ID ID]"; 0.1.0 lacks it
	keyClientSecrets = "secrets/clients" // format 2: those that are kept for the keys of clients alone

	keySecretsCopy = "secrets/copy"   // format 1: as keySecrets, which 0.1.0 erased when it was launched without a password
	keyDoubts      = "secrets/doubts" // format 1, from 0.4.0 on: a JSON list of doubt
	keyService     = "launch/service" // format 1: present once a service had a password, so that removing it opened the host
	ownPrefix      = "own-daemon/"    // format 1: followed by a target; the address that has replaced it among the targets
)

// A presharedKey is what a password is stored as.
type presharedKey [32]byte

// id returns the ID of the password in hexadecimal digits.
func (k presharedKey) id() string {
	sum := sha256.Sum256(append([]byte("weave secret id v1\x00"), k[:]...))
	return hex.EncodeToString(sum[:8])
}

// A doubt is a line of a password file that looked like a comment. Up to 0.3.0 every line was a password.
type doubt struct {
	Secrets []struct{ PSK presharedKey } // one for each spelling
	Comment bool                         // it was no password any more, but still counted as given to launch
}

// upgradeSecrets leaves one record of the accepted passwords. Of the comments in a password file it keeps only what clients need.
func upgradeSecrets(values map[string][]byte) error {
	if _, learnt := values[keySecretsLearnt]; learnt && len(values[keySecrets]) == 0 && len(values[keySecretsCopy]) > 0 {
		values[keySecrets] = values[keySecretsCopy]
	}
	delete(values, keySecretsCopy)
	delete(values, keyService)
	cutPrefix(values, ownPrefix)
	accepted := presharedKeys(values[keySecrets])

	recorded, known := values[keyLaunchSecrets]
	launched := strings.Fields(strings.Trim(string(recorded), "[]"))
	if !known {
		for _, k := range accepted {
			launched = append(launched, k.id())
		}
		slices.Sort(launched)
	}

	var forClients []presharedKey
	var doubts []doubt
	if json.Unmarshal(values[keyDoubts], &doubts) == nil {
		forClients = commentKeys(doubts)
		for _, k := range forClients {
			launched = slices.DeleteFunc(launched, func(id string) bool { return id == k.id() })
		}
	} else if known && len(launched) > 1 { // any of them may be a comment, which the next launch with the file drops
		forClients = slices.DeleteFunc(accepted, func(k presharedKey) bool { return !slices.Contains(launched, k.id()) })
	}
	delete(values, keyDoubts)

	if known || len(launched) > 0 {
		values[keyLaunchSecrets] = []byte("[" + strings.Join(launched, " ") + "]")
	}
	for _, k := range forClients {
		values[keyClientSecrets] = append(values[keyClientSecrets], k[:]...)
	}
	return nil
}

// presharedKeys returns the keys in a list of passwords, or none if it is damaged. Its reader reports that.
func presharedKeys(list []byte) (keys []presharedKey) {
	size := len(presharedKey{})
	if len(list)%size != 0 {
		return nil
	}
	for k := range slices.Chunk(list, size) {
		keys = append(keys, presharedKey(k))
	}
	return keys
}

// commentKeys returns the keys of the lines that were no password.
func commentKeys(doubts []doubt) (keys []presharedKey) {
	for _, d := range doubts {
		if !d.Comment {
			continue
		}
		for _, s := range d.Secrets {
			keys = append(keys, s.PSK)
		}
	}
	return keys
}
