package filter

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// Action is a rule's verdict on a packet.
type Action uint8

// Actions.
const (
	Deny Action = iota
	Allow
)

func (a Action) String() string {
	if a == Allow {
		return "allow"
	}
	return "deny"
}

// Document is a parsed policy.
type Document struct {
	Default  Action
	Audit    bool      // it denies nothing, and only records what it would deny
	Draft    *Document // a policy that is audited beside this one, or nil; no Filter applies it
	Groups   []Group   // in the order of their first lines
	Operands []Operand // one for each text in allow rules, and one for each in deny rules
	Hosts    int       // index of the operand for hosts' own addresses, which may send DHCP replies
	Rules    []Rule    // the first match decides
	// Claimed is the number of the first rules, which come from labels. One of them that allows passes the packet on to the other rules.
	Claimed int
}

// Group is a named list of terms. It contains every endpoint that one of them matches.
type Group struct {
	Name  string
	Terms []Term
}

// Term is one line of a group. It matches if all of its criteria do.
type Term struct {
	Names    []string       // globs; one must match one of the endpoint's names
	Peers    []string       // globs of a peer's name or nickname
	Clients  []string       // globs of a WireGuard client's name, in lower case
	Labels   []Label        // all must be present
	Either   [][]Label      // one of each list must be present; has no syntax in Parse
	Without  []Label        // none may be present; has no syntax in Parse
	Subnets  []netip.Prefix // one must contain the address
	hosts    bool           // the endpoint must be a host; has no syntax in Parse
	labelled bool           // the endpoint must not be Unlabelled; has no syntax in Parse
	claim    Claim          // unless zero, the endpoint's claim for LabelFrom; has no syntax in Parse
}

// Label is a label key with a glob for its value. Parse uses "*" if no value is given.
type Label struct{ Key, Value string }

// OnlySubnets reports whether the term matches by address alone, regardless of the endpoint.
func (t Term) OnlySubnets() bool {
	return len(t.Names)+len(t.Peers)+len(t.Clients)+len(t.Labels)+len(t.Either)+len(t.Without) == 0 && !t.hosts && t.claim.Value == ""
}

// Operand is one side of a rule.
type Operand struct {
	Text   string // as written in the policy
	Any    bool   // matches every address
	Denies bool   // only deny rules use it, so it also contains the endpoints that may turn out to match
	Terms  []Term // the groups' terms, and the subnets written in the rule itself
}

// Nets returns the subnets that the operand contains entirely.
func (o Operand) Nets() []netip.Prefix {
	var out []netip.Prefix
	for _, t := range o.Terms {
		if t.OnlySubnets() {
			out = append(out, t.Subnets...)
		}
	}
	return out
}

// Dynamic reports whether the operand's addresses depend on endpoints.
func (o Operand) Dynamic() bool {
	return slices.ContainsFunc(o.Terms, func(t Term) bool { return !t.OnlySubnets() })
}

// Ports is an inclusive range of ports.
type Ports struct{ First, Last uint16 }

func (p Ports) String() string {
	if p.First == p.Last {
		return strconv.Itoa(int(p.First))
	}
	return fmt.Sprintf("%d-%d", p.First, p.Last)
}

// IP protocol numbers (IANA).
const (
	protoICMP   = 1
	protoIGMP   = 2
	protoTCP    = 6
	protoUDP    = 17
	protoICMPv6 = 58
	protoSCTP   = 132
)

// Rule is one line that allows or denies.
type Rule struct {
	Line     int
	Action   Action
	From, To int     // indexes into Document.Operands
	Protos   []uint8 // empty matches all; 1 stands for both ICMP and ICMPv6
	Ports    []Ports // destination ports; empty matches all
}

// Has reports whether the rule matches a protocol. It treats ICMPv6 as ICMP.
func (r *Rule) Has(proto uint8) bool {
	if len(r.Protos) == 0 {
		return true
	}
	if proto == protoICMPv6 {
		proto = protoICMP
	}
	return slices.Contains(r.Protos, proto)
}

// HasPort reports whether the rule matches a destination port.
func (r *Rule) HasPort(port uint16) bool {
	if len(r.Ports) == 0 {
		return true
	}
	for _, p := range r.Ports {
		if p.First <= port && port <= p.Last {
			return true
		}
	}
	return false
}

// RuleText formats rule i in policy syntax. Rules with the same text are equivalent.
func (d *Document) RuleText(i int) string {
	r := &d.Rules[i]
	text := fmt.Sprintf("%s %s -> %s%s", r.Action, d.Operands[r.From].Text, d.Operands[r.To].Text, r.serviceText())
	if i < d.Claimed {
		text += " (" + LabelFrom + ")"
	}
	return text
}

// serviceText formats a rule's protocols and ports, each after a space.
func (r *Rule) serviceText() string {
	var b strings.Builder
	for n, p := range r.Protos {
		b.WriteByte(" ,"[min(n, 1)])
		b.WriteString(ProtoName(p))
	}
	for n, p := range r.Ports {
		b.WriteByte(" ,"[min(n, 1)])
		b.WriteString(p.String())
	}
	return b.String()
}

var protoNames = map[string]uint8{"tcp": protoTCP, "udp": protoUDP, "sctp": protoSCTP, "icmp": protoICMP}

// ProtoName returns a protocol as a policy writes it.
func ProtoName(p uint8) string {
	if p == protoICMPv6 {
		p = protoICMP
	}
	for name, n := range protoNames {
		if n == p {
			return name
		}
	}
	return strconv.Itoa(int(p))
}

// hasPorts reports whether a protocol's header starts with two ports (RFC 9293, RFC 768, RFC 9260).
func hasPorts(p uint8) bool { return p == protoTCP || p == protoUDP || p == protoSCTP }

// ParseService parses the service argument of `weave policy test`: [tcp/|udp/|sctp/]PORT or icmp.
func ParseService(text string) (proto uint8, port uint16, err error) {
	if text == "icmp" {
		return protoICMP, 0, nil
	}
	name, rest, given := strings.Cut(text, "/")
	if !given {
		name, rest = "tcp", text
	}
	proto = protoNames[name]
	n, err := strconv.ParseUint(rest, 10, 16)
	if !hasPorts(proto) || err != nil || n == 0 {
		return 0, 0, fmt.Errorf("invalid %q, should be PORT, tcp/PORT, udp/PORT, sctp/PORT or icmp", text)
	}
	return proto, uint16(n), nil
}
