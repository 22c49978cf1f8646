package api

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// Policies changes and explains the policy of the network.
type Policies interface {
	// SetPolicy sets the network's policy from its source text.
	SetPolicy(ctx context.Context, text string) (warnings []string, err error)
	// ClearPolicy removes the policy, which allows all traffic.
	ClearPolicy(ctx context.Context) (warnings []string, err error)
	PolicyStatus(ctx context.Context) (PolicyStatus, error)
	// TestPolicy returns the policy's verdict on a connection. service is PORT, PROTOCOL/PORT, icmp, or "" for no particular one.
	TestPolicy(ctx context.Context, from, to, service string) (PolicyVerdict, error)
}

// PolicyStatus is the state of the policy on this host. Default is empty if there is no policy.
type PolicyStatus struct {
	Version   uint64    // counts the commands that led to it
	Author    string    // the peer at which it was set
	SetAt     time.Time // by that peer's clock
	Text      string    `json:"-"`
	Default   string    // "allow" or "deny"
	Fault     string    // why it is not enforced on this host
	Endpoints int       // number of known endpoints in the network
	Groups    []PolicyGroup
	Rules     []PolicyRule
	Other     []PolicyCount    // packets that matched no rule
	Pods      *PodPolicyStatus `json:",omitempty"` // nil unless this is a Kubernetes node
	Overruled []PolicyCommand  `json:",omitempty"` // commands that lost to this policy, which was set without knowledge of them
}

// PolicyCommand is one use of `weave policy set` or `weave policy clear`.
type PolicyCommand struct {
	Author  string
	SetAt   time.Time // by the author's clock
	Cleared bool
}

// String describes the command.
func (c PolicyCommand) String() string {
	verb := "set"
	if c.Cleared {
		verb = "clear"
	}
	return fmt.Sprintf("'policy %s' at %s on %s", verb, c.SetAt.UTC().Format(time.DateTime), c.Author)
}

// PolicyGroup is a group with the number of known addresses in it.
type PolicyGroup struct {
	Name      string
	Addresses int
}

// PolicyCount counts the packets that were evaluated on this host. Of an allowed flow, only the first packet is evaluated.
type PolicyCount struct {
	Text    string
	Packets uint64
	Bytes   uint64
}

// PolicyRule is a rule with its counts.
type PolicyRule struct {
	Line int
	PolicyCount
}

// PolicyVerdict is the policy's verdict on one connection.
type PolicyVerdict struct {
	Allowed  bool
	Line     int    // of the rule
	Rule     string // "" = the default applied
	NoPolicy bool   // the network has no policy
	Apart    bool   `json:",omitempty"` // the ends are in separate networks, so nothing is allowed
	Routed   bool   `json:",omitempty"` // the ends are in different subnets of one network
	Service  string
	From, To PolicyEnd
	Pods     []PodVerdict // verdicts of Kubernetes network policies, which must all allow it too
}

// PolicyEnd is one end of a connection. Peer is empty for a client. Name is empty too if no known endpoint has the address.
type PolicyEnd struct {
	Name, Address, Peer string
	Groups              []string
}

// String explains a verdict.
func (v PolicyVerdict) String() string {
	var b strings.Builder
	line := func(label string, e PolicyEnd) {
		fmt.Fprintf(&b, "%-5s %s", label, e.Address)
		if e.Peer != "" {
			fmt.Fprintf(&b, ", %s on %s", e.Name, e.Peer)
		} else if e.Name != "" {
			fmt.Fprintf(&b, ", client %s", e.Name)
		}
		if len(e.Groups) == 0 {
			b.WriteString(", in no group\n")
		} else {
			fmt.Fprintf(&b, ", in %s\n", strings.Join(e.Groups, ", "))
		}
	}
	line("from", v.From)
	line("to", v.To)
	what := "denied"
	if v.Allowed {
		what = "allowed"
	}
	if v.Service != "" {
		what = v.Service + " is " + what
	}
	denied := slices.ContainsFunc(v.Pods, func(p PodVerdict) bool { return !p.Allowed })
	switch {
	case v.Apart:
		fmt.Fprintf(&b, "%s: they are in networks that are apart, whatever a policy says; connect both to one network\n", what)
		return b.String()
	case denied:
		fmt.Fprintf(&b, "%s by network policies of Kubernetes\n", what)
	case v.NoPolicy:
		fmt.Fprintf(&b, "%s: there is no policy\n", what)
	case v.Rule == "":
		fmt.Fprintf(&b, "%s by default\n", what)
	default:
		fmt.Fprintf(&b, "%s by line %d: %s\n", what, v.Line, v.Rule)
	}
	for _, p := range v.Pods {
		fmt.Fprintln(&b, p)
	}
	if v.Allowed && v.Routed {
		b.WriteString("they are in different subnets, and reach each other only if both have a route\n")
	}
	return b.String()
}

// renderPolicy returns the part of `weave policy status` about weave's own policy.
func renderPolicy(s PolicyStatus) string {
	if s.Default == "" && s.Fault == "" {
		return "no policy: everything is allowed\n" + renderOverruled(s)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "version %d, set at %s on %s\n", s.Version, s.SetAt.UTC().Format(time.DateTime), s.Author)
	if s.Fault != "" {
		fmt.Fprintf(&b, "not enforced on this host: %s\n", s.Fault)
	}
	b.WriteString(renderOverruled(s) + "\n")
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, g := range s.Groups {
		fmt.Fprintf(w, "group\t%s\t%d addresses\n", g.Name, g.Addresses)
	}
	_ = w.Flush() // to memory
	if len(s.Groups) > 0 {
		b.WriteByte('\n')
	}
	w = tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprint(w, "LINE\tRULE\tPACKETS\tBYTES\n")
	for _, r := range s.Rules {
		fmt.Fprintf(w, "%d\t%s\t%d\t%d\n", r.Line, r.Text, r.Packets, r.Bytes)
	}
	for _, c := range s.Other {
		text := c.Text
		if text == "default" {
			text += " " + s.Default
		}
		fmt.Fprintf(w, "-\t%s\t%d\t%d\n", text, c.Packets, c.Bytes)
	}
	_ = w.Flush()
	return b.String()
}

// renderOverruled returns a line for each overruled command.
func renderOverruled(s PolicyStatus) string {
	var b strings.Builder
	for _, c := range s.Overruled {
		fmt.Fprintf(&b, "overruled: %s, unknown to %s; repeat it if it should apply\n", c, PolicyCommand{s.Author, s.SetAt, s.Text == ""})
	}
	return b.String()
}

func (s *Server) addPolicyRoutes(mux router) {
	b := s.backends.Policies
	mux.Handle("PUT /policy", func(r *http.Request) (response, error) {
		warnings, err := b.SetPolicy(r.Context(), r.Form.Get("text"))
		return noContent.with(warnings), err
	})
	mux.Handle("DELETE /policy", func(r *http.Request) (response, error) {
		warnings, err := b.ClearPolicy(r.Context())
		return noContent.with(warnings), err
	})
	mux.Handle("GET /policy", func(r *http.Request) (response, error) {
		status, err := b.PolicyStatus(r.Context())
		return asRaw(status.Text), err
	})
	mux.Handle("GET /policy/status", func(r *http.Request) (response, error) {
		status, err := b.PolicyStatus(r.Context())
		return asText(renderPolicy(status) + renderPods(status.Pods)), err
	})
	mux.Handle("GET /policy/test", func(r *http.Request) (response, error) {
		v, err := b.TestPolicy(r.Context(), r.Form.Get("from"), r.Form.Get("to"), r.Form.Get("service"))
		return asJSON(v, "\n"), err
	})
}

// SetPolicy sets the network's policy from its source text.
func (c *Client) SetPolicy(ctx context.Context, text string) error {
	return errorOf(c.submit(ctx, http.MethodPut, "/policy", url.Values{"text": {text}}))
}

// ClearPolicy removes the policy.
func (c *Client) ClearPolicy(ctx context.Context) error {
	return errorOf(c.do(ctx, http.MethodDelete, "/policy", nil))
}

// Policy fetches the policy's source text.
func (c *Client) Policy(ctx context.Context) (string, error) {
	return c.get(ctx, "/policy")
}

// PolicyStatus fetches the output of `weave policy status`.
func (c *Client) PolicyStatus(ctx context.Context) (string, error) {
	return c.get(ctx, "/policy/status")
}

// TestPolicy fetches the policy's verdict on a connection.
func (c *Client) TestPolicy(ctx context.Context, from, to, service string) (PolicyVerdict, error) {
	return decode[PolicyVerdict](c.do(ctx, http.MethodGet, "/policy/test", url.Values{"from": {from}, "to": {to}, "service": {service}}))
}
