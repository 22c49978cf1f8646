package area

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"weave.example/weave/internal/skip"
)

// recorder notes the message of a skip, and lets the test go on.
type recorder struct {
	testing.TB
	skipped []any
}

func (r *recorder) Skip(args ...any) { r.skipped = args }

func TestFlagSelects(t *testing.T) {
	defer func() { *selected = "" }()
	for a, want := range map[Area][]any{Docker: nil, Older: nil, Hosts: {skip.Elsewhere, Docker}} {
		*selected = string(a)
		r := &recorder{TB: t}
		if In(r, Docker, Older); !slices.Equal(r.skipped, want) {
			t.Errorf("with -area=%s the test is skipped with %v, want %v", a, r.skipped, want)
		}
	}
	t.Run("subtest", func(t *testing.T) {
		if got, want := Of(t), []Area{Docker, Older}; !slices.Equal(got, want) {
			t.Errorf("Of = %v, want %v", got, want)
		}
	})
}

// CI runs every area that a test can name. Only Science runs on request.
func TestCIRunsAllAreas(t *testing.T) {
	out, err := exec.Command("../../scripts/test.sh", "--list").Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range all {
		if a != Science && !slices.Contains(strings.Fields(string(out)), string(a)) {
			t.Errorf("scripts/test.sh does not run the area %s, only:\n%s", a, out)
		}
	}
}
