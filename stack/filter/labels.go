package filter

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/util/spelling"
)

// The labels with which a container restricts its connections: those that it accepts in weave's networks, and those that it makes outside them.
const (
	LabelFrom = "weave.allow-from"
	LabelOut  = "weave.allow-out"
)

// LabelProject names a container's Compose project.
const LabelProject = "com.docker.compose.project"

// maxEntries limits the entries of one label, and the peers of one entry.
const maxEntries = 64

// An entry is one part of a label. Its rule has only protocols and ports.
type entry struct {
	peers Operand
	rule  Rule
}

// CheckLabels returns an error if a container's LabelFrom or LabelOut cannot be read, or is misspelled.
func CheckLabels(labels map[string]string) error {
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		var err error
		switch {
		case key == LabelFrom || key == LabelOut:
			var list []entry
			list, err = parseLabel(key, labels[key], "")
			if len(list) > maxEntries {
				err = fmt.Errorf("it has more than %d entries; join those with equal ports by commas", maxEntries)
			}
		case misspelled(key):
			err = fmt.Errorf("weave knows %s and %s", LabelFrom, LabelOut)
		}
		if err != nil {
			return fmt.Errorf("the label %s=%q cannot be read: %w", key, labels[key], err)
		}
	}
	return nil
}

var separators = strings.NewReplacer("-", "", "_", "", ".", "", " ", "")

// misspelled reports whether another key was probably meant for LabelFrom or LabelOut.
func misspelled(key string) bool {
	if key == "" || key[0] != 'w' && key[0] != 'W' || key == LabelFrom || key == LabelOut {
		return false
	}
	letters := strings.TrimPrefix(separators.Replace(strings.ToLower(key)), "works") // as in the options of networks
	rest, ours := strings.CutPrefix(letters, "weave")
	switch {
	case !ours, strings.HasPrefix(rest, "allowad"): // weave.allow-addresses
		return false
	case strings.HasPrefix(rest, "allow"), strings.HasPrefix(rest, "deny"):
		return true
	}
	return spelling.Closest(rest, []string{"allowfrom", "allowout"}) != ""
}

// valueOf returns a container's value for LabelFrom or LabelOut, or "". An empty label and a misspelled key allow nothing.
func valueOf(labels map[string]string, key string) string {
	if value, has := labels[key]; has {
		return cmp.Or(strings.TrimSpace(value), "none")
	}
	for other := range labels {
		if misspelled(other) {
			return "none"
		}
	}
	return ""
}

// parseLabel parses the value of LabelFrom or LabelOut, for a container in a project:
//
//	PEER,... [PROTOCOL,... [PORT,...]]; ...
//	none
func parseLabel(key, value, project string) (list []entry, err error) {
	texts := strings.FieldsFunc(value, func(r rune) bool { return r == ';' || r == '\n' })
	texts = slices.DeleteFunc(texts, func(text string) bool { return strings.TrimSpace(text) == "" })
	if len(texts) == 0 {
		return nil, errors.New("it is empty; write none to allow nothing, or * to allow everything")
	}
	for _, text := range texts {
		if strings.TrimSpace(text) == "none" {
			continue
		}
		one, err := parseEntry(key, text, project)
		if err != nil {
			return nil, err
		}
		list = append(list, one)
	}
	return list, nil
}

func parseEntry(key, text, project string) (e entry, err error) {
	words := strings.Fields(text)
	p := &parser{text: text, head: 1}
	peers := strings.Split(words[0], ",")
	if len(words) > 3 || len(peers) > maxEntries || slices.Contains(peers, "") {
		return e, fmt.Errorf("%q should be up to %d peers with commas and no spaces, then protocols and ports; a semicolon ends an entry", text, maxEntries)
	}
	e.peers = Operand{Text: words[0], Any: slices.Contains(peers, "*") && key == LabelFrom}
	for _, peer := range peers {
		terms, err := parsePeer(key, peer, project)
		if err != nil {
			return e, fmt.Errorf("%w%s", err, peerHint(peer))
		}
		e.peers.Terms = append(e.peers.Terms, terms...)
	}
	e.rule.Action = Allow
	p.service(&e.rule, words[1:])
	if faults := slices.Concat(p.faults, p.doubts); len(faults) > 0 {
		return e, faults[:1]
	}
	return e, nil
}

// peerHint is like hint for a peer in a label, which has no statements and no comments.
func peerHint(peer string) string {
	if strings.ContainsAny(spelling.Plain(peer), `"'`) {
		return "; remove the quotes, which have become part of the value"
	}
	if why := spelling.Lookalike(peer); why != "" {
		return "; " + why
	}
	return ""
}

// everywhere holds all addresses.
var everywhere = []netip.Prefix{netip.MustParsePrefix("0.0.0.0/0"), netip.MustParsePrefix("::/0")}

// keywords are the words that a user rarely means as a name. A service with such a name is written with its project.
var keywords = []string{"none", "all", "any", "true", "false"}

// parsePeer returns the terms for one peer of an entry.
func parsePeer(key, text, project string) ([]Term, error) {
	kind, name, _ := strings.Cut(text, ":")
	first, service, qualified := strings.Cut(text, "/")
	numeric := strings.Trim(first, "0123456789.*") == ""
	dots := strings.Count(first, ".")
	subnet, err := parseSubnet(text)
	switch {
	case text == "*":
		return []Term{{Subnets: everywhere}}, nil
	case err == nil:
		return []Term{{Subnets: []netip.Prefix{subnet}}}, nil
	case numeric && (dots > 1 || dots == 1 && qualified), strings.Count(text, ":") > 1: // a service may be named 1.0
		return nil, err
	case key == LabelOut:
		return nil, fmt.Errorf("%q is no address or subnet; write none, * or entries like '203.0.113.0/24 tcp 443', without names", text)
	case kind == "client" && validPeer(name):
		return []Term{{Clients: []string{strings.ToLower(name)}}}, nil
	case kind == "host" && validPeer(name):
		return []Term{{Peers: []string{name}, hosts: true}}, nil
	case qualified && validPeer(first) && validPeer(service):
		return []Term{inProject(first, service)}, nil
	case !validPeer(text) || slices.Contains(keywords, text) || protoNames[text] != 0 || numeric && dots == 0:
		return nil, fmt.Errorf("%q is no peer; write SERVICE, PROJECT/SERVICE, client:NAME, host:NAME, a subnet or *, as in 'web,api tcp 5432', or else none", text)
	}
	loose := Term{Names: []string{text}, Peers: []string{"*"}, Without: []Label{{LabelProject, "*"}, {HostLabel, "*"}}} // a client has no peer
	// An Unlabelled endpoint may turn out to be of another project.
	loose.labelled = true
	if project == "" {
		return []Term{loose}, nil
	}
	return []Term{inProject(project, text), loose}, nil
}

// inProject returns the term for the containers of a project that have a name or are of that service.
func inProject(project, name string) Term {
	return Term{Names: []string{name, strings.ToLower(name)}, Labels: []Label{{LabelProject, project}}}
}

// validPeer reports whether a word can be the name of a container, project, host or client, with wildcards.
func validPeer(word string) bool {
	return word != "" && !strings.ContainsFunc(word, func(r rune) bool { return r != '*' && r != '?' && (r > '~' || !validName("a"+string(r))) })
}

// PeerWord returns the word by which LabelFrom names the endpoint in any project, or "" if only its address does.
func (e *Endpoint) PeerWord() string {
	names := slices.Concat(e.composeServices(), e.Names)
	switch project := e.Labels[LabelProject]; {
	case e.Client != "":
		return "client:" + e.Client
	case e.Host:
		return "host:" + cmp.Or(e.Nickname, "*")
	case len(names) == 0:
		return ""
	case project != "":
		return project + "/" + names[0]
	}
	return names[0]
}

// A Claim is what the containers of an endpoint ask for with LabelFrom or LabelOut. Replicas have the same one. The zero Claim restricts nothing.
type Claim struct {
	Service string // names the endpoint in the rules' texts
	Project string
	Value   string // the entries of all its containers, running or stopped
}

// unknownClaim is that of an endpoint whose labels are not known yet.
var unknownClaim = Claim{Service: "(unknown)", Value: "none"}

// Claim returns the endpoint's claim for LabelFrom or LabelOut.
func (e *Endpoint) Claim(key string) (c Claim) {
	running := e.Containers
	if len(running) == 0 {
		running = []Container{{Names: e.Names, Labels: e.Labels}}
	}
	var values []string
	for _, one := range slices.Concat(running, e.Stopped) {
		if value := valueOf(one.Labels, key); value != "" {
			service, _ := (&Endpoint{Names: one.Names, Labels: one.Labels}).Service("")
			c.Service = cmp.Or(c.Service, service, "(unnamed)")
			c.Project = cmp.Or(c.Project, one.Labels[LabelProject])
			values = append(values, value)
		}
	}
	slices.Sort(values)
	c.Value = strings.Join(slices.Compact(values), ";")
	return c
}

// Unlabelled reports whether the engine has revealed no label yet of the endpoint, or of one of its containers.
func (e *Endpoint) Unlabelled() bool {
	unknown := func(c Container) bool {
		return len(c.Labels) == 1 && strings.Contains(c.Labels[UnknownLabel], UnknownLabels)
	}
	return unknown(Container{Labels: e.Labels}) || slices.ContainsFunc(e.Containers, unknown)
}

// entries returns the claim's entries. One that cannot be read has none, and so allows nothing.
func (c Claim) entries(key string) []entry {
	list, _ := parseLabel(key, c.Value, c.Project)
	return list
}

// WithClaims returns a document that enforces claims for LabelFrom before the rules of d. It also denies all connections to an Unlabelled
// endpoint. d may be nil. If it is an audit, it becomes the draft. d is not modified, and its operands keep their indexes.
func (d *Document) WithClaims(claims []Claim) *Document {
	if len(claims) == 0 {
		return d
	}
	if d == nil || d.Audit {
		open, _ := Parse("default allow") // cannot fail
		open.Draft = d
		d = open
	}
	out := *d
	out.Operands = slices.Clone(d.Operands)
	out.Rules = nil
	add := func(o Operand) int {
		out.Operands = append(out.Operands, o)
		return len(out.Operands) - 1
	}
	all := add(Operand{Text: "*", Any: true, Denies: true})
	order := func(a, b Claim) int {
		return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.Project, b.Project), cmp.Compare(a.Value, b.Value))
	}
	for _, c := range append(slices.Compact(slices.SortedFunc(slices.Values(claims), order)), unknownClaim) {
		to := add(Operand{Text: c.Service, Denies: true, Terms: []Term{{claim: c}}})
		for _, e := range c.entries(LabelFrom) {
			e.rule.From = add(e.peers)
			e.rule.To = to
			out.Rules = append(out.Rules, e.rule)
		}
		out.Rules = append(out.Rules, Rule{Action: Deny, From: all, To: to})
	}
	out.Claimed = len(out.Rules)
	out.Rules = append(out.Rules, d.Rules...)
	return &out
}
