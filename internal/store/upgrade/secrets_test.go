package upgrade

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"testing"
)

func TestUpgradeSecrets(t *testing.T) {
	type state = map[string]string
	word := strings.Repeat("w", 32)
	comment := strings.Repeat("c", 32)
	added := strings.Repeat("a", 32)
	const wordID = "ed8da6c271fc4709"
	const commentID = "1bc3121a414a7914"
	const both = "[" + commentID + " " + wordID + "]"
	doubts := func(key string, isComment bool) string {
		psk, _ := json.Marshal([32]byte([]byte(key))) // numbers always marshal
		return fmt.Sprintf(`[{"Secrets":[{"ID":1,"PSK":%s}],"Comment":%v,"Warning":"any"}]`, psk, isComment)
	}
	for name, c := range map[string]struct{ old, want state }{
		"nothing": {state{}, state{}},
		"open": {
			state{"launch/secrets": "[]", "secrets/doubts": "null"},
			state{"launch/secrets": "[]"},
		},
		"a copy": {
			state{"secrets": word + added, "secrets/copy": word + added, "launch/secrets": "[" + wordID + "]", "secrets/doubts": "null"},
			state{"secrets": word + added, "launch/secrets": "[" + wordID + "]"},
		},
		"only the copy of a learnt password": {
			state{"secrets/copy": word, "secrets/learnt": "guest", "launch/secrets": "[]"},
			state{"secrets": word, "secrets/learnt": "guest", "launch/secrets": "[]"},
		},
		"only the copy of a given password": {
			state{"secrets/copy": word, "launch/secrets": "[]"},
			state{"launch/secrets": "[]"},
		},
		"no record of the launch": {
			state{"secrets": word + comment},
			state{"secrets": word + comment, "launch/secrets": both},
		},
		"a comment": {
			state{"secrets": word, "launch/secrets": both, "secrets/doubts": doubts(comment, true)},
			state{"secrets": word, "launch/secrets": "[" + wordID + "]", "secrets/clients": comment},
		},
		"a password that looks like a comment": {
			state{"secrets": comment, "launch/secrets": "[" + commentID + "]", "secrets/doubts": doubts(comment, false)},
			state{"secrets": comment, "launch/secrets": "[" + commentID + "]"},
		},
		"several lines, of which any may be a comment": {
			state{"secrets": comment + word + added, "launch/secrets": both},
			state{"secrets": comment + word + added, "launch/secrets": both, "secrets/clients": comment + word},
		},
		"damaged": {
			state{"secrets": "short", "secrets/doubts": "{"},
			state{"secrets": "short"},
		},
	} {
		values := map[string][]byte{}
		for key, value := range c.old {
			values[key] = []byte(value)
		}
		err := upgradeSecrets(values)
		got := state{}
		for key, value := range values {
			got[key] = string(value)
		}
		if err != nil || !maps.Equal(got, c.want) {
			t.Errorf("%s: %q, %v; want %q", name, got, err, c.want)
		}
	}
}
