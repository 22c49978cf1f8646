package join

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/join/compare"
	"weave.example/weave/internal/view/render"
	"weave.example/weave/stack/filter"
)

// policyConflict returns why the network may allow what this host's policy denies, or "".
func (e *Entry) policyConflict(s *Sight) string {
	own := e.Policy.Shown.Load()
	if own == nil || own.Audit {
		return ""
	}
	statements := filter.Statements(own.Text)
	denies := func(statement string) bool {
		return statement == "default deny" || strings.HasPrefix(statement, "deny ")
	}
	theirs, audit := filter.Source(s.policy.Text)
	switch {
	case !slices.ContainsFunc(statements, denies):
		return ""
	case theirs == "":
		return "the network has no policy"
	case audit:
		return "the network only audits its policy"
	case !slices.Equal(statements, filter.Statements(theirs)):
		return "the network has another policy"
	}
	return ""
}

// checkPolicy returns an error if running containers would lose the protection of this host's policy.
func (e *Entry) checkPolicy(ctx context.Context, s *Sight) error {
	conflict := e.policyConflict(s)
	if conflict == "" {
		return nil
	}
	var names []string
	for _, c := range e.List(ctx).Containers {
		names = append(names, render.OneLine(compare.Label(c)))
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return api.Invalid(fmt.Sprintf("%s, so this host's policy would no longer protect %s.\n"+
		"Set one policy for all containers on both sides, and use the same invitation again.\n"+
		"With --force, they accept all that the network allows.", conflict, api.Listed(slices.Compact(names))))
}

// checkPolicyAtDoor is like checkPolicy for a host without an invitation. Stopped containers count too, because the host enters without
// a command, such as at a boot before they have started.
func (e *Entry) checkPolicyAtDoor(ctx context.Context, s *Sight) error {
	conflict := e.policyConflict(s)
	if conflict == "" || len(e.Known())+len(e.List(ctx).Containers) == 0 {
		return nil
	}
	return fmt.Errorf("%s, so this host's policy would no longer protect its containers. Set one policy on both sides, "+
		"or run 'weave policy clear' here if they may accept all that the network allows", conflict)
}
