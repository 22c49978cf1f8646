package policies

import (
	"context"
	"fmt"

	"weave.example/weave/internal/api"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/policy"
)

// lastOverruled returns the latest policy that has lost to d, or the zero Command.
func lastOverruled(d *policy.Document) (last policy.Command) {
	for _, c := range d.Overruled {
		if c.Text != "" && c.Version >= last.Version {
			last = c
		}
	}
	return last
}

// overruledPolicy implements api.GetOverruledPolicy.
func (l *Enforcer) overruledPolicy(context.Context) (string, error) {
	lost := lastOverruled(l.current.Load())
	if lost.Text == "" {
		return "", api.Invalid("this host has no overruled policy; 'weave status --all-hosts' shows whether another has")
	}
	source, _ := filter.Source(lost.Text)
	return source, nil
}

// overruledProblem returns the problem of an overruled policy, or "".
func (l *Enforcer) overruledProblem() string {
	d := l.current.Load()
	lost := lastOverruled(d)
	if lost.Text == "" {
		return ""
	}
	keep := "weave policy show | weave policy set -"
	if _, audit := filter.Source(d.Text); audit {
		keep = "weave policy show | weave policy set --audit -"
	} else if d.Text == "" {
		keep = "weave policy clear"
	}
	return fmt.Sprintf("%s was overruled by %s; 'weave policy show --overruled' prints it. "+
		"To end this, set the policy that should apply on this host, or confirm the present state with '%s'", l.command(lost), l.command(d.Command()), keep)
}
