package hostsfile

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// Search changes only a file that Docker has written, and in which the host's domains would come first.
func TestSearch(t *testing.T) {
	const plain, changed = "nameserver 192.0.2.1\nsearch lan\n", "nameserver 192.0.2.1\nsearch weave.local lan\n"
	const embedded, bare = "nameserver 127.0.0.11\nsearch lan\n", "nameserver 192.0.2.1\n"
	digest := func(text string) string { return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(text))) }
	for _, c := range []struct{ text, digest, want, wantDigest string }{
		{plain, digest(plain), changed, digest(changed)},
		{changed, digest(changed), changed, digest(changed)},
		{plain, digest(bare), plain, digest(bare)},
		{plain, "", plain, ""},
		{embedded, digest(embedded), embedded, digest(embedded)},
		{bare, digest(bare), bare, digest(bare)},
	} {
		path := filepath.Join(t.TempDir(), "resolv.conf")
		err := os.WriteFile(path, []byte(c.text), 0o644)
		if c.digest != "" {
			err = errors.Join(err, os.WriteFile(path+".hash", []byte(c.digest), 0o644))
		}
		err = errors.Join(err, Search(path, "weave.local"))
		text, _ := os.ReadFile(path)
		if sum, _ := os.ReadFile(path + ".hash"); err != nil || string(text) != c.want || string(sum) != c.wantDigest {
			t.Errorf("%q: got %q, %s, %v", c, text, sum, err)
		}
	}
}
