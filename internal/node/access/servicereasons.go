package access

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"weave.example/weave/internal/api"
)

// explain sets the reasons of the targets that are down.
func (s *Services) explain(ctx context.Context, targets []api.ServiceTarget) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	for i, t := range targets {
		if t.State == stateDown {
			targets[i].Reason = s.whyDown(ctx, t)
		}
	}
}

// whyDown returns why a target is down, with the remedy. It returns "" if the target merely does not answer.
func (s *Services) whyDown(ctx context.Context, t api.ServiceTarget) string {
	view := s.cfg.Host.View()
	own := view.Default.Addresses
	for _, j := range view.Separate {
		if j.Network != t.Network {
			continue
		}
		if j.Problem != "" {
			return j.Problem
		}
		own = j.Addresses
	}
	to, err := netip.ParseAddrPort(t.Address)
	if err != nil {
		return "it has no address; check its name, and that it runs"
	}
	from := slices.IndexFunc(own, func(p netip.Prefix) bool { return p.Contains(to.Addr()) })
	if from < 0 || t.Kind == kindImport {
		return ""
	}
	v, err := s.cfg.TestPolicy(ctx, api.Flow{From: own[from].Addr().String(), To: to.Addr().String(), Service: fmt.Sprint(to.Port())})
	if err != nil || v.Allowed || v.Apart {
		return ""
	}
	if v.ByLabel() {
		return fmt.Sprintf("its label denies it; add '%s tcp %d' to weave.allow-from", v.From.Word, to.Port())
	}
	rule := "default deny"
	if pod := slices.IndexFunc(v.Pods, func(p api.PodVerdict) bool { return !p.Allowed }); pod >= 0 {
		rule = v.Pods[pod].String()
	} else if v.Rule != "" {
		rule = v.Cause()
	}
	return fmt.Sprintf("the policy denies it (%s); allow tcp %d from the exporting host", rule, to.Port())
}

// downWarning returns the warning about a target that has an address and is down.
func downWarning(t api.ServiceTarget) string {
	if t.Reason != "" {
		return fmt.Sprintf("target %s is down: %s", t.Target, t.Reason)
	}
	return fmt.Sprintf("target %s does not answer at %s now", t.Target, t.Address)
}

// reasonWarnings returns the reasons that the columns of `weave service list` do not show.
func reasonWarnings(targets []api.ServiceTarget) (warnings []string) {
	for _, t := range targets {
		if t.Reason != "" && t.Address != "" && !slices.Contains(warnings, downWarning(t)) {
			warnings = append(warnings, downWarning(t))
		}
	}
	return warnings
}
