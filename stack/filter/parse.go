package filter

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"weave.example/weave/internal/util/spelling"
)

// Limits of a policy.
const (
	MaxText     = 192 << 10 // bytes; a policy must fit in one message
	maxRules    = 4096
	maxGroups   = 4096
	maxTerms    = 16384
	maxFaults   = 20 // errors listed in a message
	MaxPerRule  = 64 // port ranges or protocols
	maxPerTerm  = 64 // values of one criterion
	maxNameSize = 64
)

// Faults lists the errors in a policy. Its message has one line for each.
type Faults []Fault

// Fault is an error in one line of a policy. Line 0 stands for the whole text.
type Fault struct {
	Line int
	Text string
}

func (f Faults) Error() string {
	var b strings.Builder
	for i, one := range f {
		if i == maxFaults {
			fmt.Fprintf(&b, "\nand %d more", len(f)-i)
			break
		}
		if i > 0 {
			b.WriteByte('\n')
		}
		if one.Line > 0 {
			fmt.Fprintf(&b, "line %d: ", one.Line)
		}
		b.WriteString(one.Text)
	}
	return b.String()
}

// parser parses a policy line by line. Rules may use groups that are defined later.
type parser struct {
	doc       Document
	groups    map[string]int
	operands  map[operandKey]int
	pending   []pendingRule
	defaults  int // line of the default statement
	noDefault bool
	terms     int
	line      int
	faults    Faults

	text   string // of the line, without its comment
	head   int    // the number of its words before the protocols
	typed  bool   // see ParseNew
	doubts Faults
}

type operandKey struct {
	text string
	of   Action
}

// pendingRule is a rule whose operands are not resolved yet.
type pendingRule struct {
	rule     Rule
	from, to string
	text     string // of its line
}

// Parse parses a policy:
//
//	# a comment
//	group NAME  name|label|subnet|peer|client VALUE,... ...
//	allow|deny FROM -> TO [PROTOCOL,... [PORT,...]]
//	default allow|deny
//
// It also takes a text from Audited or WithDraft. A non-nil error has type Faults.
func Parse(text string) (*Document, error) {
	d, err := new(parser).parse(text)
	if _, draft := CutDraft(text); err == nil && !d.Audit && draft != "" {
		d.Draft, _ = new(parser).parse(draft) // a draft for a later release must not keep the policy from being enforced
	}
	return d, err
}

// ParseNew is like Parse, for a policy that a user sets. It also refuses names that nothing can have, and warns of shadowed rules and of
// values that may not be what the user meant. Parse cannot do that: a policy that any release has accepted must stay in force.
func ParseNew(text string) (d *Document, warnings []string, err error) {
	p := &parser{typed: true}
	d, err = p.parse(text)
	if err == nil {
		p.doubtShadowed()
	}
	if len(p.doubts) > 0 {
		warnings = strings.Split(p.doubts.Error(), "\n")
	}
	return d, warnings, err
}

func (p *parser) parse(text string) (*Document, error) {
	p.noDefault, p.groups, p.operands = true, map[string]int{}, map[operandKey]int{}
	if len(text) > MaxText {
		return nil, Faults{{0, fmt.Sprintf("a policy has at most %d bytes, this one has %d", MaxText, len(text))}}
	}
	if !utf8.ValidString(text) {
		return nil, Faults{{0, "the policy is not UTF-8 text"}}
	}
	text, p.doc.Audit = Source(text)
	for line := range strings.Lines(text) {
		p.line++
		var commented bool
		p.text, _, commented = strings.Cut(line, "#")
		words := strings.Fields(p.text)
		if len(words) == 0 {
			continue
		}
		if last := words[len(words)-1]; commented && words[0] == "group" && strings.HasSuffix(p.text, last) {
			p.doubt("the value ends at %q, because # starts a comment: put a space before a comment, or write ? for a # in a value", last)
		}
		p.statement(words)
	}
	for _, one := range p.pending {
		p.resolve(one)
	}
	p.line, p.text = 0, ""
	if p.noDefault {
		p.fault("there is no 'default allow' or 'default deny'")
	}
	if len(p.faults) > 0 {
		slices.SortStableFunc(p.faults, func(a, b Fault) int { return order(a.Line) - order(b.Line) })
		return nil, p.faults
	}
	p.doc.Hosts = len(p.doc.Operands)
	p.doc.Operands = append(p.doc.Operands, Operand{Text: "hosts", Terms: []Term{{hosts: true}}})
	return &p.doc, nil
}

// order sorts errors about the whole text after those about lines.
func order(line int) int {
	if line == 0 {
		return MaxText
	}
	return line
}

func (p *parser) fault(format string, args ...any) {
	p.faults = append(p.faults, Fault{p.line, fmt.Sprintf(format, args...) + hint(p.text)})
}

func (p *parser) doubt(format string, args ...any) {
	p.doubts = append(p.doubts, Fault{p.line, fmt.Sprintf(format, args...)})
}

// hint returns the likely cause of an error in a line, after a semicolon, or "".
func hint(line string) string {
	line = strings.Join(strings.Fields(line), " ") // any white space separates words
	switch why := spelling.Lookalike(line); {
	case strings.ContainsAny(spelling.Plain(line), `"'`):
		return "; a policy has no quotes"
	case why != "":
		return "; " + why
	case strings.Contains(line, ";") || strings.Contains(line, "//"):
		return "; a statement ends with its line, and a comment starts with #"
	case strings.Contains(line, ", ") || strings.Contains(line, " ,"):
		return "; a list has no spaces around its commas"
	}
	return ""
}

func (p *parser) statement(words []string) {
	switch words[0] {
	case "default":
		p.setDefault(words[1:])
	case "group":
		p.group(words[1:])
	case "allow":
		p.ruleLine(Allow, words[1:])
	case "deny":
		p.ruleLine(Deny, words[1:])
	default:
		p.fault("unknown word %q, should be group, allow, deny or default", words[0])
	}
}

func (p *parser) setDefault(words []string) {
	switch {
	case len(words) != 1 || words[0] != "allow" && words[0] != "deny":
		p.fault("should be 'default allow' or 'default deny'")
		p.noDefault = false
		return
	case p.defaults > 0:
		p.fault("the default stands in line %d already", p.defaults)
		return
	}
	p.doc.Default, p.defaults, p.noDefault = Deny, p.line, false
	if words[0] == "allow" {
		p.doc.Default = Allow
	}
}

func (p *parser) group(words []string) {
	if len(words) < 3 || len(words)%2 == 0 {
		p.fault("should be 'group NAME', then pairs of name, label, subnet, peer or client and a value")
		if len(words) > 0 && validName(words[0]) {
			p.enter(words[0]) // so that rules that use it cause no further errors
		}
		return
	}
	name := words[0]
	if !validName(name) {
		p.fault("invalid name of a group %q: letters, digits, '-', '_' and '.', with a letter first", name)
		return
	}
	i := p.enter(name)
	if t, ok := p.term(words[1:]); ok {
		p.doc.Groups[i].Terms = append(p.doc.Groups[i].Terms, t)
	}
}

// enter returns the index of a group, creating it if needed.
func (p *parser) enter(name string) int {
	i, known := p.groups[name]
	if !known {
		i = len(p.doc.Groups)
		p.groups[name] = i
		p.doc.Groups = append(p.doc.Groups, Group{Name: name})
		if i == maxGroups {
			p.fault("a policy has at most %d groups", maxGroups)
		}
	}
	return i
}

func validName(name string) bool {
	if name == "" || len(name) > maxNameSize || !letter(name[0]) {
		return false
	}
	for i := range len(name) {
		if c := name[i]; !letter(c) && (c < '0' || c > '9') && !strings.ContainsRune("-_.", rune(c)) {
			return false
		}
	}
	return true
}

func letter(c byte) bool { return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' }

func (p *parser) term(words []string) (Term, bool) {
	var t Term
	good := true
	bad := func(format string, args ...any) { good = false; p.fault(format, args...) }
	seen := map[string]bool{}
	if p.terms++; p.terms == maxTerms+1 {
		bad("a policy has at most %d lines of groups", maxTerms)
	}
	for ; len(words) > 0; words = words[2:] {
		kind, values := words[0], strings.Split(words[1], ",")
		if len(values) > maxPerTerm {
			bad("%s has %d values, at most %d go in one line", kind, len(values), maxPerTerm)
			continue
		}
		if seen[kind] && kind != "label" {
			bad("%s stands twice; values are separated by commas", kind)
		}
		seen[kind] = true
		if slices.Contains(values, "") {
			bad("%s has an empty value", kind)
			continue
		}
		if p.typed && (strings.ContainsAny(words[1], `"';`) || spelling.Lookalike(words[1]) != "") {
			switch kind {
			case "name", "client":
				bad("%s %q can match nothing", kind, words[1])
			case "label", "peer": // these may contain any character
				p.doubt("%s %q is matched character for character%s", kind, words[1], hint(words[1]))
			}
		}
		switch kind {
		case "name":
			t.Names = append(t.Names, values...)
		case "peer":
			t.Peers = append(t.Peers, values...)
		case "client":
			for _, v := range values {
				t.Clients = append(t.Clients, strings.ToLower(v)) // as `weave client add` does
			}
		case "label":
			for _, v := range values {
				key, value, given := strings.Cut(v, "=")
				if !given {
					value = "*"
				}
				if key == "" {
					bad("invalid label %q, should be KEY or KEY=VALUE", v)
				}
				t.Labels = append(t.Labels, Label{key, value})
			}
		case "subnet":
			for _, v := range values {
				s, err := parseSubnet(v)
				if err != nil {
					bad("%v", err)
				}
				t.Subnets = append(t.Subnets, s)
			}
		default:
			bad("unknown criterion %q, should be name, label, subnet, peer or client", kind)
		}
	}
	return t, good
}

// parseSubnet parses a subnet or a single address.
func parseSubnet(text string) (netip.Prefix, error) {
	if a, err := netip.ParseAddr(text); err == nil && a.Zone() == "" {
		return netip.PrefixFrom(a.Unmap(), a.Unmap().BitLen()), nil
	}
	s, err := netip.ParsePrefix(text)
	if err != nil || s.Addr().Is4In6() {
		return s, fmt.Errorf("invalid subnet %q, should be like 10.32.1.0/24 or fd00:1::/64", text)
	}
	if s.Masked() != s {
		return s, fmt.Errorf("subnet %s has host bits, should be %s", text, s.Masked())
	}
	return s, nil
}

func (p *parser) ruleLine(a Action, words []string) {
	if len(words) < 3 || words[1] != "->" || len(words) > 5 {
		p.fault("should be '%s FROM -> TO [PROTOCOLS [PORTS]]'", a)
		return
	}
	one := pendingRule{rule: Rule{Line: p.line, Action: a}, from: words[0], to: words[2], text: p.text}
	p.head = 4
	if !p.service(&one.rule, words[3:]) {
		return
	}
	if len(p.pending) == maxRules {
		p.fault("a policy has at most %d rules", maxRules)
	}
	p.pending = append(p.pending, one)
}

// service parses a rule's protocols and ports, if it has any.
func (p *parser) service(r *Rule, words []string) bool {
	if len(words) > 0 && !p.protocols(r, words[0]) || len(words) > 1 && !p.ports(r, words[1]) {
		return false
	}
	if i := slices.IndexFunc(r.Protos, func(n uint8) bool { return !slices.Contains(usualProtos, n) }); i >= 0 {
		p.doubt("%d is the number of an IP protocol here, not a port%s", r.Protos[i], p.portHint())
	}
	return true
}

// usualProtos are the IP protocols that a number in a rule plausibly means: those with names, IGMP, tunnels, IPsec and routing protocols.
var usualProtos = []uint8{protoICMP, protoIGMP, 4, protoTCP, protoUDP, 33, 41, 47, 50, 51, 89, 103, 112, 115, protoSCTP, 136}

// portHint returns the rule that the line likely means if it has ports among its protocols, after a semicolon, or "".
func (p *parser) portHint() string {
	words := strings.Fields(p.text)
	var protos, ports []string
	for _, word := range strings.FieldsFunc(strings.Join(words[p.head:], ","), func(r rune) bool { return strings.ContainsRune(",/:", r) }) {
		switch {
		case hasPorts(protoNames[word]):
			protos = append(protos, word)
		case strings.Trim(word, "0123456789-") == "":
			ports = append(ports, word)
		}
	}
	if len(ports) == 0 || len(words) > p.head+1 && protoNames[words[p.head+1]] == 0 {
		return ""
	}
	return fmt.Sprintf("; did you mean '%s %s %s'?", strings.Join(words[:p.head], " "), cmp.Or(strings.Join(protos, ","), "tcp"), strings.Join(ports, ","))
}

func (p *parser) protocols(r *Rule, text string) bool {
	for _, name := range strings.Split(text, ",") {
		n, known := protoNames[name]
		if v, err := strconv.ParseUint(name, 10, 8); !known && err == nil {
			n, known = uint8(v), true
		}
		if n == protoICMPv6 {
			n = protoICMP
		}
		switch {
		case name == "vrrp": // the language has only its number
			p.fault("unknown protocol %q; write its number, as in 'allow GROUP -> 224.0.0.18,ff02::12 112'", name)
			return false
		case !known:
			p.fault("unknown protocol %q, should be tcp, udp, sctp, icmp or a number up to 255%s", name, p.portHint())
			return false
		case slices.Contains(r.Protos, n):
			p.fault("protocol %s stands twice", name)
			return false
		}
		r.Protos = append(r.Protos, n)
	}
	return true
}

func (p *parser) ports(r *Rule, text string) bool {
	for _, n := range r.Protos {
		if !hasPorts(n) {
			p.fault("%s has no ports%s", ProtoName(n), p.portHint())
			return false
		}
	}
	for _, part := range strings.Split(text, ",") {
		first, last, ranged := strings.Cut(part, "-")
		if !ranged {
			last = first
		}
		from, errFrom := strconv.ParseUint(first, 10, 16)
		to, errTo := strconv.ParseUint(last, 10, 16)
		if errFrom != nil || errTo != nil || from == 0 || from > to {
			p.fault("invalid port %q, should be like 80 or 8000-8100", part)
			return false
		}
		r.Ports = append(r.Ports, Ports{uint16(from), uint16(to)})
	}
	if len(r.Ports) > MaxPerRule {
		p.fault("a rule has at most %d ports", MaxPerRule)
	}
	return true
}

// resolve resolves the operands of a rule, once all groups are known.
func (p *parser) resolve(one pendingRule) {
	p.line, p.text = one.rule.Line, one.text
	var okFrom, okTo bool
	one.rule.From, okFrom = p.operand(one.from, one.rule.Action)
	one.rule.To, okTo = p.operand(one.to, one.rule.Action)
	if okFrom && okTo {
		p.doc.Rules = append(p.doc.Rules, one.rule)
	}
}

func (p *parser) operand(text string, of Action) (int, bool) {
	if i, known := p.operands[operandKey{text, of}]; known {
		return i, true
	}
	o := Operand{Text: text, Any: text == "*", Denies: of == Deny}
	good := true
	for _, part := range strings.Split(text, ",") {
		g, known := p.groups[part]
		s, err := parseSubnet(part)
		switch {
		case o.Any:
		case known:
			o.Terms = append(o.Terms, p.doc.Groups[g].Terms...)
		case err == nil:
			o.Terms = append(o.Terms, Term{Subnets: []netip.Prefix{s}})
		case part == "*":
			good = false
			p.fault("* matches everything and cannot be part of a list")
		case strings.ContainsAny(part, "/:"):
			good = false
			p.fault("%v", err)
		case part == "client":
			good = false
			p.fault("there is no group %q; for WireGuard clients, define one: 'group NAME client *'", part)
		default:
			good = false
			p.fault("there is no group %q%s", part, p.suggestGroup(part))
		}
	}
	if !good {
		return 0, false
	}
	i := len(p.doc.Operands)
	p.doc.Operands = append(p.doc.Operands, o)
	p.operands[operandKey{text, of}] = i
	return i, true
}

// suggestGroup returns a question that names the group closest to an unknown one, or "".
func (p *parser) suggestGroup(name string) string {
	if len(p.faults) >= maxFaults || len(name) > maxNameSize { // bounds the work
		return ""
	}
	if best := spelling.Closest(name, slices.Sorted(maps.Keys(p.groups))); best != "" {
		return " (did you mean " + best + "?)"
	}
	return ""
}
