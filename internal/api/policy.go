package api

import (
	"errors"
	"fmt"
	"time"
)

// The operations on the network's policy.
var (
	// SetPolicy sets the policy.
	SetPolicy = Op[PolicySource, Warnings]{Route: "PUT /policy"}
	// AuditPolicy sets a policy that denies nothing. Beside an enforced one, which stays, it is a draft. It has a route of its own, because
	// an earlier daemon would ignore a parameter.
	AuditPolicy = Op[PolicySource, Warnings]{Route: "PUT /policy/audit"}
	// PreviewPolicy compares a policy with the enforced one, and changes nothing.
	PreviewPolicy = Op[PolicySource, PolicyChange]{Route: "POST /policy/preview"}
	// ClearPolicy removes the policy, which allows all traffic.
	ClearPolicy = Op[None, Warnings]{Route: "DELETE /policy"}
	// UndoPolicy sets the policy that the present one has replaced.
	UndoPolicy = Op[None, Warnings]{Route: "POST /policy/undo"}
	// GetPolicy returns the policy's source text.
	GetPolicy = Op[None, string]{Route: "GET /policy"}
	// GetDraftPolicy returns the source text of the draft, or "".
	GetDraftPolicy = Op[None, string]{Route: "GET /policy/draft"}
	// GetOverruledPolicy returns the source text of the latest policy that has lost to a command that was given without knowledge of it.
	GetOverruledPolicy = Op[None, string]{Route: "GET /policy/overruled"}
	// GetPolicyStatus returns the policy's rules, with this host's counters.
	GetPolicyStatus = Op[None, PolicyStatus]{Route: "GET /policy/status"}
	// TestPolicy returns the policy's verdict on a flow.
	TestPolicy = Op[Flow, PolicyVerdict]{Route: "GET /policy/test"}
)

// PolicySource is a policy as the user wrote it.
type PolicySource struct {
	Text string `form:"text"`
}

// PolicyChange is what enforcing a policy would change.
type PolicyChange struct {
	First          bool     // no policy is enforced, so no statements are compared
	Removed, Added []string // statements
	Reordered      bool     // the rules that stay have another order
	NoIncoming     []string // the running services that lose all connections to them
	NoOutgoing     []string // those that lose all connections from them
	NoOutside      []string // those that lose all connections to addresses outside weave's networks
	Incomplete     bool     // time ran out before all services were examined
	Doubts         []string // the warnings of SetPolicy that need no other host
}

// Flow is traffic between two containers, as the user named them.
type Flow struct {
	From    string `form:"from"`
	To      string `form:"to"`
	Service string `form:"service"` // PORT, PROTOCOL/PORT, icmp, or "" for no particular one
	Network string `form:"network"` // for TraceFlow: the network of both ends; "" is any
}

// PolicyStatus is the state of the policy on this host. Default is empty if there is no policy.
type PolicyStatus struct {
	Version   uint64    // counts the commands that led to it
	Author    string    // the peer at which it was set
	SetAt     time.Time // by that peer's clock
	Text      string    `json:"-"`
	Default   string    // "allow" or "deny"
	Audit     bool      `json:",omitempty"` // it denies nothing, and hosts record what it would deny
	Draft     bool      `json:",omitempty"` // it is enforced, and hosts record what a draft would deny in addition
	Fault     string    // why it is not enforced on this host
	Closed    bool      `json:",omitempty"` // because of the Fault, this host drops allowed traffic too
	Endpoints int       // number of known endpoints in the network
	Groups    []PolicyGroup
	Rules     []PolicyRule
	Other     []PolicyCount    // packets that matched no rule
	Pods      *PodPolicyStatus `json:",omitempty"` // nil unless this is a Kubernetes node
	Overruled []PolicyCommand  `json:",omitempty"` // commands that lost to this policy, which was set without knowledge of them

	OnlyLabels bool `json:",omitempty"` // the network has no policy, and the Rules are those of this host's containers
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
	Audited  bool   `json:",omitempty"` // the rule denies it, but the policy is only audited
	Draft    bool   `json:",omitempty"` // with Audited: the enforced policy allows it, and the rule and the groups are its draft's
	Apart    bool   `json:",omitempty"` // the ends are in separate networks, so nothing is allowed
	Routed   bool   `json:",omitempty"` // the ends are in different subnets of one network
	Dispute  string `json:",omitempty"` // how another container of an end causes the denial
	Outside  bool   `json:",omitempty"` // the destination is outside weave's networks, so only rules that name addresses apply
	Label    string `json:",omitempty"` // the rule of a container's label that matches; if that denies, it is the Rule too, and Line is 0
	Service  string
	From, To PolicyEnd
	Pods     []PodVerdict // verdicts of Kubernetes network policies, which must all allow it too

	Lapse     *PolicyLapse `json:",omitempty"` // this host does not apply the verdict
	Elsewhere []string     `json:",omitempty"` // a warning for each other host of the two ends that does not enforce the policy
}

// DenyByLabel makes a label's rule decide the verdict.
func (v *PolicyVerdict) DenyByLabel(rule string) {
	*v = PolicyVerdict{Label: rule, Rule: rule, Outside: v.Outside, NoPolicy: v.NoPolicy, Service: v.Service, From: v.From, To: v.To}
}

// ByLabel reports whether a container's label denies the connection.
func (v *PolicyVerdict) ByLabel() bool { return v.Label != "" && v.Rule == v.Label }

// Cause names the rule that has decided, as in "line 3: deny web -> db".
func (v *PolicyVerdict) Cause() string {
	if v.ByLabel() {
		return "a label: " + v.Label
	}
	return fmt.Sprintf("line %d: %s", v.Line, v.Rule)
}

// PolicyLapse says why a host does not enforce a policy, and what it does instead.
type PolicyLapse struct {
	Cause, Effect, Remedy string
	Closed                bool // it drops allowed traffic too; otherwise denied traffic may pass
}

// String returns the cause, the effect and the remedy.
func (l PolicyLapse) String() string { return l.Cause + ", so " + l.Effect + "; " + l.Remedy }

// ErrUnenforced is the cause of a refused attachment that will succeed once the host enforces the policy again.
var ErrUnenforced = errors.New("the policy cannot be enforced")

// PolicyEnd is one end of a connection. Peer is empty for a client. Name is empty too if no known endpoint has the address.
type PolicyEnd struct {
	Name, Address, Peer string
	Groups              []string
	Word                string `json:",omitempty"` // how the label weave.allow-from names it, if such a label denies it
	Origin              string `json:",omitempty"` // the name of Peer, without its nickname
	Unknown             bool   `json:",omitempty"` // weave lacks some of its names or labels, so deny rules that may match it apply
}
