package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/tool/suggest"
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
	if l := v.Lapse; l != nil {
		text := fmt.Sprintf("%s does not enforce the policy: %s, so %s", host, l.Cause, l.Effect)
		if l.Closed {
			t.fail("policy", api.Computed, finding{api.CausePolicy, arrived - 1, text, l.Remedy}) // ARP may fail too
			return
		}
		t.add("policy", api.Computed, "%s", text)
	}
	pod := slices.IndexFunc(v.Pods, func(p api.PodVerdict) bool { return !p.Allowed })
	if pod < 0 && len(v.Pods) > 0 {
		t.add("policy", api.Computed, "Kubernetes on %s: %s", host, strings.Join(api.Texts(v.Pods), "; "))
	}
	if v.Label != "" && !v.ByLabel() {
		t.add("policy", api.Computed, "%s allows it by a label: %s", host, v.Label)
	}
	switch {
	case v.ByLabel() && strings.HasSuffix(v.Label, "("+filter.LabelOut+")"):
		denied(fmt.Sprintf("%s denies %s by %s", host, t.Service, v.Cause()), t.addToLabel(v.To.Address, filter.LabelOut, t.From))
	case v.ByLabel():
		denied(fmt.Sprintf("%s denies %s by %s", host, t.Service, v.Cause()), t.addToLabel(v.From.Word, filter.LabelFrom, t.To))
	case pod >= 0:
		denied(fmt.Sprintf("Kubernetes on %s: %s", host, v.Pods[pod]), "add a NetworkPolicy that allows it; see 'kubectl describe networkpolicy'")
	case v.NoPolicy && (len(v.Pods) > 0 || v.Label != ""):
	case v.NoPolicy:
		t.add("policy", api.Computed, "%s has no policy", host)
	case v.Apart:
		t.add("policy", api.Computed, "no policy on %s can connect two networks", host)
	case v.Draft:
		t.add("policy", api.Computed, "%s allows it, but audits a draft that would deny it: %s", host, cmp.Or(v.Rule, "default deny"))
	case v.Audited && v.Rule == "":
		t.add("policy", api.Computed, "%s only audits its policy, which would deny it by default", host)
	case v.Audited:
		t.add("policy", api.Computed, "%s only audits its policy, which would deny it by line %d: %s", host, v.Line, v.Rule)
	case v.Outside && v.Rule == "":
		t.add("policy", api.Computed, "no rule on %s denies that outside address", host)
	case v.Allowed && v.Rule == "":
		t.add("policy", api.Computed, "%s allows it by default", host)
	case v.Allowed:
		t.add("policy", api.Computed, "%s allows it by line %d: %s", host, v.Line, v.Rule)
	case v.Dispute != "":
		denied(fmt.Sprintf("the policy on %s denies %s", host, t.Service), v.Dispute)
	case v.Rule == "":
		denied(fmt.Sprintf("the policy on %s denies %s by default, since no rule matches", host, t.Service),
			"add "+t.allow(v)+" to the policy, and run 'weave policy set':")
	default:
		denied(fmt.Sprintf("the policy on %s denies %s by line %d: %s", host, t.Service, v.Line, v.Rule),
			fmt.Sprintf("change line %d or put %s before it, and run 'weave policy set':", v.Line, t.allow(v)))
	}
}

// addToLabel returns the remedy for a denial by the label of an end.
func (t *tracing) addToLabel(peer, label string, of End) string {
	return fmt.Sprintf("add '%s %s' to the label %s of %s, and create that container again", peer, strings.Replace(t.Service.String(), "/", " ", 1), label, of.Name)
}

// allow records the lines that would allow the connection, unless another host's verdict has led to some. It returns the words for them.
func (t *tracing) allow(v *api.PolicyVerdict) string {
	if t.policyLines == nil {
		sizes := map[string]int{}
		for _, g := range t.Groups {
			sizes[g.Name] = g.Addresses
		}
		from := t.group(t.From, t.Known, v.From, sizes)
		to := t.group(t.To, t.replicasByName(), v.To, sizes)
		rule := fmt.Sprintf("allow %s -> %s %s", from, to, strings.Replace(t.Service.String(), "/", " ", 1))
		t.policyLines = append(t.policyLines, clip(rule))
	}
	if len(t.policyLines) == 1 {
		return "this line"
	}
	return "these lines"
}

// replicasByName returns the known ends. Containers that no label makes replicas count as such if they share the destination's name in DNS.
func (t *tracing) replicasByName() []api.KnownEnd {
	all, name := slices.Clone(t.Known), strings.ToLower(strings.TrimSuffix(t.Asked, "."))
	for i, k := range all {
		if t.Naming == Registered && strings.HasPrefix(k.Match, "name ") && slices.Contains(k.Names, name) {
			all[i].Service, all[i].Match = (&filter.Endpoint{Names: []string{name}}).Service("")
		}
	}
	return all
}

// group returns the smallest group of an end, so that a rule allows no more than it must. If the end is in none, group records the lines
// for the one that `weave policy suggest` would give it, and adds that to sizes.
func (t *tracing) group(e End, known []api.KnownEnd, in api.PolicyEnd, sizes map[string]int) string {
	if len(in.Groups) > 0 {
		return slices.MinFunc(in.Groups, func(a, b string) int { return cmp.Compare(sizes[a], sizes[b]) })
	}
	a := e.Address.Addr()
	service, lines := e.Name, []string{"subnet " + a.String()}
	switch i := slices.IndexFunc(known, func(k api.KnownEnd) bool { return k.Address == a && k.Peer == e.Peer }); {
	case e.Client != nil && e.Kind == Site:
		service, lines[0] = e.Client.Name, "client "+e.Client.Name+" "+lines[0]
	case e.Client != nil:
		lines[0] = "client " + e.Client.Name
	case i >= 0:
		if exact := suggest.Group(known[i].FlowEnd, known); exact != nil {
			service, lines = known[i].Service, exact
		}
	}
	base := filter.GroupName(service)
	for n, name := 2, base; ; n, name = n+1, fmt.Sprintf("%s-%d", base, n) {
		if _, taken := sizes[name]; !taken {
			for _, criteria := range lines {
				t.policyLines = append(t.policyLines, clip("group "+name+" "+criteria))
			}
			sizes[name] = 1
			return name
		}
	}
}
