package policies

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/policy"
)

// What the policy mentions is announced however many names and labels a container has. If even that does not fit, deny rules apply.
func TestFitted(t *testing.T) {
	crowded := policy.Endpoint{ID: "c", Names: []string{"own"}, Labels: map[string]string{
		"trust": "no", "com.docker.compose.service": "web", "huge": strings.Repeat("x", policy.MaxBytes),
	}}
	var all string
	for i := range 100 {
		crowded.Names = append(crowded.Names, fmt.Sprint("alias", i))
		crowded.Labels[fmt.Sprint("a", i)] = "x"
		all += fmt.Sprintf("group all label a%d\n", i)
	}
	for groups, unknown := range map[string]bool{"": false, "group g label huge\n": true, "group g name alias*\n": true, all: true} {
		doc, err := filter.Parse("group guests name alias99 label trust=no\n" + groups + "default allow\n")
		if err != nil {
			t.Fatal(err)
		}
		got := (&Loop{doc: doc}).fitted(crowded)
		kept := got.Fits() && got.Names[0] == "own" && slices.Contains(got.Names, "alias99") && got.Labels["trust"] == "no"
		if !kept || (got.Labels[filter.UnknownLabel] != "") != unknown || !unknown && got.Labels["com.docker.compose.service"] == "" {
			t.Errorf("with %.30q: %v", groups, got)
		}
	}
}
