package launch

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
)

func always(answer bool) func(string) bool { return func(string) bool { return answer } }

func TestClaims(t *testing.T) {
	h := home(filepath.Join(t.TempDir(), "state", "weave"))
	for _, c := range []struct{ what, machine, want string }{
		{"the first machine", "one\na b", ""},
		{"the second", "two.example.org\nc", "@two"},
		{"a namesake in another domain", "two.example.com\nd", "@two-2"},
		{"a new name", "laptop\nb e", ""},
		{"new cards", "laptop\nf", ""},
		{"a newcomer with the old name", "one\ng", "@one"},
		{"cards count more than the name", "laptop\nc", "@two"},
	} {
		m := parseMachine(c.machine)
		found := h.find(m, always(true))
		if got, _ := h.claim(m, always(true)); got != string(h)+c.want || found != got || homeOf(got) != h {
			t.Errorf("%s: found %s and claimed %s in %s, want weave%s", c.what, found, got, homeOf(got), c.want)
		}
	}
}

func TestConcurrentClaims(t *testing.T) {
	const machines = 8
	h := home(filepath.Join(t.TempDir(), "weave"))
	var got [2 * machines]string // each machine launches twice
	var all sync.WaitGroup
	for i := range got {
		all.Go(func() { got[i], _ = h.claim(machine{name: fmt.Sprint("node.", i/2)}, always(false)) })
	}
	all.Wait()
	for i, dir := range got {
		if want := fmt.Sprint("node.", i/2); claimOf(dir).name != want || dir != got[i^1] {
			t.Errorf("%s got %s and %s; the first is %s's", want, dir, got[i^1], claimOf(dir).name)
		}
	}
}

func TestStateWithoutClaim(t *testing.T) {
	h := home(t.TempDir())
	if err := os.WriteFile(filepath.Join(string(h), stateFile), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	other, _ := h.claim(machine{name: "two"}, always(false))
	own, _ := h.claim(machine{name: "one"}, always(true))
	if other != string(h)+"@two" || own != string(h) {
		t.Errorf("the state's machine got %s, the other %s", own, other)
	}
}

func TestOrigin(t *testing.T) {
	m, all := machine{"one", []string{"card"}}, []string{"card", "bond", "docker0"}
	for what, c := range map[string]struct {
		origin
		want bool
	}{
		"a new machine ID and name":        {origin{macs: []string{"card", "gone"}, otherSystem: true, name: "old"}, true},
		"a bond":                           {origin{macs: []string{"bond"}}, true},
		"a node with the same machine ID":  {origin{macs: []string{"other", "docker0"}}, false},
		"a laptop with a random address":   {origin{macs: []string{"random"}, name: "old", ownDisk: true}, true},
		"a client of this file server":     {origin{macs: []string{"other"}, otherSystem: true, ownDisk: true}, false},
		"another system without addresses": {origin{otherSystem: true}, false},
		"0.1.0 here":                       {origin{name: "one"}, true},
		"0.1.0 elsewhere":                  {origin{name: "two"}, false},
		"0.1.0 without a log":              {origin{}, true},
	} {
		if got := c.ranHere(m, all); got != c.want {
			t.Errorf("%s: ran here: %v", what, got)
		}
	}
}
