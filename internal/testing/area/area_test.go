package area

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/skip"
)

// recorder notes the messages of a test, and lets the test go on.
type recorder struct {
	testing.TB
	logged  []any
	skipped []any
}

func (r *recorder) Log(args ...any) { r.logged = args }

func (r *recorder) Skip(args ...any) { r.skipped = args }

func TestFlagSelects(t *testing.T) {
	defer func() { *selected = "" }()
	for a, want := range map[Area][]any{Docker: nil, Older: nil, Hosts: {skip.Elsewhere, Docker}} {
		*selected = string(a)
		r := &recorder{TB: t}
		In(r, Docker, Older)
		if !slices.Equal(r.skipped, want) {
			t.Errorf("with -area=%s the test is skipped with %v, want %v", a, r.skipped, want)
		}
	}
	t.Run("subtest", func(t *testing.T) {
		want := []Area{Docker, Older}
		if got := Of(t); !slices.Equal(got, want) {
			t.Errorf("Of = %v, want %v", got, want)
		}
	})
}

func TestRepeatNamesItsOriginal(t *testing.T) {
	defer func() { *selected = "" }()
	*selected = string(Hosts)
	r := &recorder{TB: t}
	Repeats(r, Further, "TestOriginal")
	got := slices.Concat(r.logged, r.skipped)
	if want := []any{skip.Repeats, "TestOriginal", skip.Elsewhere, Further}; !slices.Equal(got, want) {
		t.Errorf("the test prints %v, want %v", got, want)
	}
}

// The gate and the repeats run every area that a test can name.
func TestAllAreasRun(t *testing.T) {
	for group, areas := range map[string][]Area{"gate": gate, "repeats": repeats} {
		out, err := exec.Command("../../../scripts/test.sh", "--list", group).Output()
		if err != nil {
			t.Fatal(err)
		}
		for _, a := range areas {
			if !slices.Contains(strings.Fields(string(out)), string(a)) {
				t.Errorf("scripts/test.sh does not run the area %s in the %s, only:\n%s", a, group, out)
			}
		}
	}
}
