package netavark

import (
	"io"
	"slices"
	"strings"
	"testing"
)

// Only the short ID is dropped from the aliases, not a word with which the ID happens to begin.
func TestAliasLikeID(t *testing.T) {
	text, err := io.ReadAll(open(t, "setup.json"))
	if err != nil {
		t.Fatal(err)
	}
	r, err := ReadRequest(strings.NewReader(strings.NewReplacer(`"1547`, `"db47`, `"al"`, `"db"`).Replace(string(text))))
	if err != nil || !slices.Equal(r.Aliases, []string{"db"}) {
		t.Errorf("aliases %q, %v; want db", r.Aliases, err)
	}
}
