package policies

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/textfile"
	"weave.example/weave/peer"
	"weave.example/weave/runtime"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/policy"
)

// A Judge explains what is allowed on this host. An Enforcer is one. In a cluster, another adds the network policies of Kubernetes.
type Judge interface {
	PolicyStatus(context.Context) (api.PolicyStatus, error)
	TestPolicy(context.Context, api.Flow) (api.PolicyVerdict, error)
}

// Operations returns the operations on the policy. j answers the questions about it.
func (l *Enforcer) Operations(j Judge) []api.Handler {
	return []api.Handler{
		api.SetPolicy.By(func(ctx context.Context, q api.PolicySource) (api.Warnings, error) {
			return l.setPolicy(ctx, q.Text, false)
		}),
		api.AuditPolicy.By(func(ctx context.Context, q api.PolicySource) (api.Warnings, error) {
			return l.setPolicy(ctx, q.Text, true)
		}),
		api.PreviewPolicy.By(l.previewPolicy),
		api.Query(api.ClearPolicy, l.ClearPolicy),
		api.Query(api.UndoPolicy, l.undoPolicy),
		confirmChange.By(l.confirm),
		testThere.By(l.TestPolicy),
		api.Query(api.GetPolicy, func(ctx context.Context) (string, error) {
			s, err := l.PolicyStatus(ctx)
			return s.Text, err
		}),
		api.Query(api.GetDraftPolicy, l.draftPolicy),
		api.Query(api.GetOverruledPolicy, l.overruledPolicy),
		api.Query(api.GetPolicyStatus, j.PolicyStatus),
		api.TestPolicy.By(func(ctx context.Context, f api.Flow) (api.PolicyVerdict, error) {
			v, err := j.TestPolicy(ctx, f)
			if err == nil {
				v = l.withOtherHosts(ctx, v)
				v.Elsewhere = l.lapsesElsewhere(ctx, v)
			}
			return v, err
		}),
	}
}

// Describe adds the policy to the host's description.
func (l *Enforcer) Describe(ctx context.Context, d *api.Description) {
	d.AddProblems(api.ProblemOverruled, l.overruledProblem())
	if texts := l.disputes.Load(); texts != nil {
		d.AddProblems(api.ProblemDenial, *texts...)
	}
	if texts := l.unfenced.Load(); texts != nil {
		d.AddProblems(api.ProblemPolicy, *texts...)
	}
	if d.Policy = l.Shown.Load(); d.Policy == nil {
		return
	}
	if d.Wants(api.WithContainers) || d.Policy.Fault != "" || len(l.refusals()) > 0 { // the firewall repairs its tables without the loop
		if now, err := l.PolicyStatus(ctx); err == nil {
			d.Policy = &now
		}
	}
	if d.Policy.Fault != "" {
		d.AddProblems(api.ProblemPolicy, "the policy is not enforced: "+d.Policy.Fault)
	}
}

// parseNew checks a policy that a user has given. It returns its text in UTF-8, and warnings about it.
func parseNew(given string) (text string, doc *filter.Document, doubts []string, err error) {
	text, err = textfile.Decode([]byte(given))
	if err != nil {
		return "", nil, nil, api.Invalid(err.Error())
	}
	if strings.TrimSpace(text) == "" {
		return "", nil, nil, api.Invalid("the policy is empty; 'weave policy clear' takes it away")
	}
	doc, doubts, err = filter.ParseNew(text)
	if err != nil {
		return "", nil, nil, api.Invalid(err.Error())
	}
	return text, doc, doubts, nil
}

// setPolicy implements api.SetPolicy and api.AuditPolicy.
func (l *Enforcer) setPolicy(ctx context.Context, given string, audit bool) (warnings []string, err error) {
	text, doc, doubts, err := parseNew(given)
	if err != nil {
		return nil, err
	}
	var command any = policy.Set{Text: text}
	if audit || doc.Audit {
		source, _ := filter.Source(text)
		command = auditCommand{source}
	}
	if text, warnings, err = l.change(ctx, command); err != nil {
		return nil, err
	}
	if _, draft := filter.CutDraft(text); draft != "" {
		doubts = append(doubts, "the enforced policy stays in force; 'weave flows --denied' lists what this draft would deny in addition")
	}
	if _, audits := command.(auditCommand); audits && len(doc.OutRules()) > 0 {
		doubts = append(doubts, "an audit lists no connections to addresses outside weave's networks, which this policy may deny; ask 'weave policy test' about them")
	}
	return slices.Concat(doubts, warnings, *l.disputes.Load(), l.groupWarnings(doc)), nil
}

// ClearPolicy implements api.ClearPolicy.
func (l *Enforcer) ClearPolicy(ctx context.Context) (api.Warnings, error) {
	had := l.current.Load().Text != ""
	_, warnings, err := l.change(ctx, policy.Set{})
	if !had && err == nil {
		warnings = append(warnings, "there was no policy")
	}
	return warnings, err
}

// undoPolicy implements api.UndoPolicy.
func (l *Enforcer) undoPolicy(ctx context.Context) (api.Warnings, error) {
	text, warnings, err := l.change(ctx, undoCommand{})
	if _, audit := filter.Source(text); audit {
		warnings = append(warnings, "the policy before was an audit, so nothing is denied now")
	} else if err == nil && text == "" {
		warnings = append(warnings, "there was no policy before, so everything is allowed now")
	}
	return warnings, err
}

// undo returns the input that brings back the policy before the present one.
func (l *Enforcer) undo() (policy.Set, error) {
	switch d := l.core.Document(); {
	case d.Before != nil:
		return policy.Set{Text: *d.Before}, nil
	case d.Version == 0 || d.Text == "" && d.Number == 1:
		return policy.Set{}, api.Invalid("there is nothing to undo: no policy was ever set")
	case d.Author != l.Name:
		return policy.Set{}, api.Invalid("this host does not know the policy before; run the command on " + l.peerName(d.Author) + ", where the present one was set")
	}
	return policy.Set{}, api.Invalid("this host does not know the policy before; set it from its file")
}

// change submits a command and returns the new policy's text. The warnings name the hosts on which it may not be in force.
func (l *Enforcer) change(ctx context.Context, command any) (text string, warnings []string, err error) {
	r, err := l.ask(ctx, command)
	if err != nil {
		return "", nil, err
	}
	return r.document.Text, l.unconfirmed(ctx, r.document), nil
}

// PolicyStatus implements api.GetPolicyStatus.
func (l *Enforcer) PolicyStatus(ctx context.Context) (api.PolicyStatus, error) {
	r, err := l.ask(ctx, statusQuestion{})
	return r.status, err
}

// TestPolicy implements api.TestPolicy.
func (l *Enforcer) TestPolicy(ctx context.Context, f api.Flow) (api.PolicyVerdict, error) {
	r, err := l.ask(ctx, testQuestion{f.From, f.To, f.Service})
	return r.verdict, err
}

// ask submits a request to the loop and waits for the reply.
func (l *Enforcer) ask(ctx context.Context, in any) (policyReply, error) {
	r, err := l.loop.Call(ctx, in)
	return r, cmp.Or(err, r.err, r.inForce(ctx))
}

// Show reads the counters and returns the policy's status. If there is a policy, it also publishes the status in Shown.
func (l *Enforcer) Show() api.PolicyStatus {
	d := l.core.Document()
	s := api.PolicyStatus{Version: d.Number, Fault: l.trouble(), Endpoints: l.Table.Len(), Rules: []api.PolicyRule{}, Groups: []api.PolicyGroup{}, Other: []api.PolicyCount{}}
	s.Text, s.Audit = filter.Source(d.Text)
	if d.Version > 0 {
		s.Author, s.SetAt = l.peerName(d.Author), d.Time
	}
	for _, c := range d.Overruled {
		s.Overruled = append(s.Overruled, l.command(c))
	}
	if l.doc == nil {
		return s
	}
	l.due.count = time.Now().Add(policyCounts)
	refusal := l.refusal()
	if refusal.Err != nil { // as in a new segment, whose rules nothing else retries
		l.noteResult(refusal.Err)
	}
	s.Closed = refusal.Closed || l.unread != nil && l.unread.Closed || l.denies() && len(l.uncovered) > 0
	s.Default = l.doc.Default.String()
	s.Draft = l.doc.Draft != nil && !s.Audit
	s.OnlyLabels = l.parsed == nil
	for g, n := range l.members.Sizes() {
		s.Groups = append(s.Groups, api.PolicyGroup{Name: l.doc.Groups[g].Name, Addresses: n})
	}
	counts := l.counts()
	for i := range l.doc.Rules {
		if i < l.doc.Claimed && l.doc.Rules[i].Action == filter.Allow { // it decides nothing
			continue
		}
		text := l.doc.RuleText(i)
		c := counts[text]
		s.Rules = append(s.Rules, api.PolicyRule{Line: l.doc.Rules[i].Line, Text: text, Packets: c.Packets, Bytes: c.Bytes})
	}
	for _, name := range filter.CountNames {
		s.Other = append(s.Other, api.PolicyCount{Text: name, Packets: counts[name].Packets, Bytes: counts[name].Bytes})
	}
	if c, read := counts[filter.CountUntracked]; read {
		l.noteCounted(c.Packets)
	}
	l.Shown.Store(&s)
	return s
}

// noteCounted is like noteUntracked for a reading. The kernel's counter outlives a daemon, so its first value shows no overflow.
func (l *Enforcer) noteCounted(count uint64) {
	if l.Bridge != nil && !l.untracked.read {
		l.untracked.count = count
	}
	l.untracked.read = true
	l.noteUntracked(count)
}

// noteUntracked reports a failure while the flow table overflows. count is the value of its counter.
func (l *Enforcer) noteUntracked(count uint64) {
	now := time.Now()
	if count > l.untracked.count {
		l.untracked.until = now.Add(policyOverflow)
	}
	l.untracked.count = count
	var err error
	if l.doc != nil && now.Before(l.untracked.until) {
		err = errors.New(`there may be a flood; see "untracked" in 'weave policy status'`)
	}
	failure.Note(l.log, err, "the policy's connection table is full")
}

// counts reads the counters of this host.
func (l *Enforcer) counts() map[string]runtime.PolicyCount {
	if l.Bridge != nil {
		counts, err := l.Bridge.PolicyCounts()
		if err != nil {
			l.log.Debug("the policy's counters cannot be read", "err", err)
		}
		return counts
	}
	counts := map[string]runtime.PolicyCount{}
	read := func(name string) {
		c := l.user.counts.Of(name)
		counts[name] = runtime.PolicyCount{Packets: c.Packets.Load(), Bytes: c.Bytes.Load()}
	}
	for i := range l.doc.Rules {
		read(l.doc.RuleText(i))
	}
	for _, name := range filter.CountNames {
		read(name)
	}
	if l.user.flows != nil {
		counts[filter.CountUntracked] = runtime.PolicyCount{Packets: l.user.flows.Evicted()}
	}
	return counts
}

// command converts a command for the API.
func (l *Enforcer) command(c policy.Command) api.PolicyCommand {
	return api.PolicyCommand{Author: l.peerName(c.Author), SetAt: c.Time, Cleared: c.Cleared}
}

// peerName formats a peer's name and nickname.
func (l *Enforcer) peerName(n peer.Name) string {
	if nick := l.Table.Nickname(n); nick != "" {
		return n.String() + "(" + nick + ")"
	}
	return n.String()
}

// test returns the verdict for the first packet of a flow.
func (l *Enforcer) test(q testQuestion) (api.PolicyVerdict, error) {
	var v api.PolicyVerdict
	var proto uint8
	var port uint16
	if q.service != "" {
		var err error
		if proto, port, err = filter.ParseService(q.service); err != nil {
			return v, api.Invalid(err.Error())
		}
		if proto == unix.IPPROTO_TCP { // a bare port means TCP
			q.service = fmt.Sprintf("tcp/%d", port)
		}
	}
	from, err := l.find(q.from, nil)
	if err != nil {
		return v, err
	}
	to, err := l.find(q.to, from)
	if err != nil {
		return v, err
	}
	a, b, d, ok := pair(from, to)
	if !ok {
		return v, api.Invalid(fmt.Sprintf("%s and %s have no addresses of the same family", q.from, q.to))
	}
	v = api.PolicyVerdict{Allowed: true, NoPolicy: l.parsed == nil, From: l.describe(a), To: l.describe(b), Service: q.service}
	if l.doc != nil {
		verdict := l.members.Explain(a.addr, b.addr, proto, port)
		v.Allowed, v.From.Groups, v.To.Groups = verdict.Action == filter.Allow, verdict.From, verdict.To
		if d, disputed := l.members.DisputeOver(a.addr, b.addr, proto, port); disputed && !v.Allowed {
			v.Dispute = l.describeDispute(d)
		} else {
			v.Dispute = l.stoppedAt(verdict.Rule, a, b)
		}
		if l.doc.Audit {
			v.Allowed, v.Audited = true, !v.Allowed
		}
		if verdict.Rule >= 0 {
			v.Line, v.Rule = l.doc.Rules[verdict.Rule].Line, l.doc.RuleText(verdict.Rule)
		}
		if v.Allowed && l.doc.Draft != nil {
			l.testDraft(&v, a, b, proto, port)
		}
		noteLabel(&v, l.doc, verdict)
	}
	l.testClaim(&v, a, b, proto, port)
	l.testOutside(&v, a, b, proto, port)
	if v.ByLabel() {
		source := l.Table.ForFilter(a.holder, l.Table.Get(a.holder))
		v.From.Word = cmp.Or(source.PeerWord(), v.From.Address)
	}
	v.Lapse = l.lapseBetween(a, b)
	v.Apart, v.Routed = d == apart, d == routed
	v.Allowed = v.Allowed && !v.Apart
	return v, nil
}

// InForce returns the policy that this host enforces with the labels of all hosts, or nil. By then the Table has all changes of this host's endpoints.
func (l *Enforcer) InForce(ctx context.Context) (*filter.Document, error) {
	var doc *filter.Document
	if _, err := l.ask(ctx, inspection(func() {
		if l.unread == nil && l.refusal().Err == nil {
			doc = l.explained()
		}
	})); err != nil {
		return nil, err
	}
	return doc, nil
}

// Outdated returns a channel that signals a new policy or an address that was given up. Earlier packets should then be named soon.
func (l *Enforcer) Outdated() <-chan struct{} { return l.outdated }
