package policies

import (
	"fmt"
	"testing"

	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/policy"
)

// A container is marked as unknown only if not all of its labels can be announced.
func TestFitted(t *testing.T) {
	e := policy.Endpoint{ID: "c", Labels: map[string]string{}}
	for i := range policy.MaxLabels {
		e.Labels[fmt.Sprint("a", i)] = "x"
	}
	if got := fitted(e); len(got.Labels) != policy.MaxLabels || got.Labels[filter.UnknownLabel] != "" {
		t.Errorf("at the limit: %v", got)
	}
	e.Labels["trust"] = "no"
	if got := fitted(e); !got.Fits() || got.Labels[filter.UnknownLabel] == "" {
		t.Errorf("beyond the limit: %v", got)
	}
}
