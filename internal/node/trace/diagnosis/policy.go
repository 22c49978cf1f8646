package diagnosis

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/stack/filter"
)

func (t *tracing) policy() {
	if t.Policy != nil {
		t.checkPolicy("this host", t.Policy)
		return
	}
	for i, e := range []End{t.From, t.To} {
		switch {
		case i == 1 && e.Peer == t.From.Peer && t.From.policy() != nil:
		case e.policy() == nil:
			t.add("policy", api.Unknown, "the host of %s has given no verdict", e.Name)
		default:
			t.checkPolicy(e.Host, e.policy())
		}
	}
}

// policy returns the verdict of an end's host, or nil.
func (e End) policy() *api.PolicyVerdict {
	switch {
	case e.Inside != nil:
		return e.Inside.Policy
	case e.Gateway != nil:
		return e.Gateway.Policy
	}
	return nil
}

func (t *tracing) checkPolicy(host string, v *api.PolicyVerdict) {
	denied := func(text, remedy string) {
		t.fail("policy", api.Computed, finding{api.CausePolicy, onTheWay, text, remedy})
	}
	pod := slices.IndexFunc(v.Pods, func(p api.PodVerdict) bool { return !p.Allowed })
	switch {
	case pod >= 0:
		denied(fmt.Sprintf("Kubernetes on %s: %s", host, v.Pods[pod]), "add a NetworkPolicy that allows it; see 'kubectl describe networkpolicy'")
	case v.NoPolicy:
		t.add("policy", api.Computed, "%s has no policy", host)
	case v.Apart:
		t.add("policy", api.Computed, "no policy on %s can connect two networks", host)
	case v.Audited && v.Rule == "":
		t.add("policy", api.Computed, "%s only audits its policy, which would deny it by default", host)
	case v.Audited:
		t.add("policy", api.Computed, "%s only audits its policy, which would deny it by line %d: %s", host, v.Line, v.Rule)
	case v.Allowed && v.Rule == "":
		t.add("policy", api.Computed, "%s allows it by default", host)
	case v.Allowed:
		t.add("policy", api.Computed, "%s allows it by line %d: %s", host, v.Line, v.Rule)
	case v.Rule == "":
		denied(fmt.Sprintf("the policy on %s denies %s by default, since no rule matches", host, t.Service),
			"add "+t.allow(v)+" to the policy, and run 'weave policy set':")
	default:
		denied(fmt.Sprintf("the policy on %s denies %s by line %d: %s", host, t.Service, v.Line, v.Rule),
			fmt.Sprintf("change line %d or put %s before it, and run 'weave policy set':", v.Line, t.allow(v)))
	}
}

// allow records the lines that would allow the connection, unless another host's verdict has led to some. It returns the words for them.
func (t *tracing) allow(v *api.PolicyVerdict) string {
	if t.policyLines == nil {
		sizes := map[string]int{}
		for _, g := range t.Groups {
			sizes[g.Name] = g.Addresses
		}
		to := t.To
		if t.Naming == Registered && to.Client == nil { // that name covers all replicas
			to.OwnName = strings.ToLower(strings.TrimSuffix(t.Asked, "."))
		}
		rule := fmt.Sprintf("allow %s -> %s %s", t.group(t.From, v.From, sizes), t.group(to, v.To, sizes), strings.Replace(t.Service.String(), "/", " ", 1))
		t.policyLines = append(t.policyLines, clip(rule))
	}
	if len(t.policyLines) == 1 {
		return "this line"
	}
	return "these lines"
}

var plainValue = regexp.MustCompile(`^[\w./-]+$`) // has no meaning in the policy's syntax

// group returns the smallest group of an end, so that a rule allows no more than it must. If the end is in none, group records the line
// for a new one and adds that to sizes.
func (t *tracing) group(e End, known api.PolicyEnd, sizes map[string]int) string {
	if len(known.Groups) > 0 {
		return slices.MinFunc(known.Groups, func(a, b string) int { return cmp.Compare(sizes[a], sizes[b]) })
	}
	e.Name = cmp.Or(e.OwnName, e.Name)
	criterion := "subnet " + e.Address.Addr().String()
	switch {
	case e.Client != nil && e.Kind == Site:
		e.Name, criterion = e.Client.Name, "client "+e.Client.Name+" "+criterion
	case e.Client != nil:
		criterion = "client " + e.Client.Name
	case e.Kind == Container && e.Name != e.ID && len(e.Name) <= 253 && plainValue.MatchString(e.Name):
		criterion = "name " + e.Name
	}
	base := filter.GroupName(e.Name)
	for n, name := 2, base; ; n, name = n+1, fmt.Sprintf("%s-%d", base, n) {
		if _, taken := sizes[name]; !taken {
			sizes[name], t.policyLines = 1, append(t.policyLines, clip("group "+name+" "+criterion))
			return name
		}
	}
}
