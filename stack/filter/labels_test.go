package filter

import (
	"fmt"
	"hash/maphash"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// labelled returns labels from keys and values.
func labelled(pairs ...string) map[string]string {
	labels := map[string]string{}
	for pair := range slices.Chunk(pairs, 2) {
		labels[pair[0]] = pair[1]
	}
	return labels
}

// replicaOf returns a container of a Compose service, with further labels.
func replicaOf(project, service string, pairs ...string) Container {
	labels := labelled(LabelProject, project, "com.docker.compose.service", service, "com.docker.compose.container-number", "1")
	maps.Copy(labels, labelled(pairs...))
	return Container{Names: []string{project + "-" + service + "-1"}, Labels: labels}
}

// A town is a set of endpoints, by ID, under their own labels and a policy.
type town struct {
	ends    map[string]Endpoint
	doc     *Document
	members *Members
	filter  *Filter
}

// add adds an endpoint with the next addresses. Without a host it is on host1, unless it is a client.
func (w *town) add(id string, e Endpoint) {
	if w.ends == nil {
		w.ends = map[string]Endpoint{}
	}
	if e.Peer == "" && e.Client == "" {
		e.Peer = "p1"
		e.Nickname = "host1"
	}
	e.ID = id
	e.Addrs = list(fmt.Sprint("10.0.0.", len(w.ends)+1), fmt.Sprint("fd00::", len(w.ends)+1))
	w.ends[id] = e
}

// sharing returns the endpoint of containers in one namespace.
func sharing(containers ...Container) (e Endpoint) {
	e.Labels = map[string]string{}
	for _, c := range containers {
		e.Names = append(e.Names, c.Names...)
		maps.Copy(e.Labels, c.Labels)
	}
	if len(containers) > 1 {
		e.Containers = containers
	}
	return e
}

// enforce enforces the endpoints' labels, and a policy unless text is empty.
func (w *town) enforce(t *testing.T, text string) {
	t.Helper()
	var claims []Claim
	for _, e := range w.ends {
		if c := e.Claim(LabelFrom); c != (Claim{}) {
			claims = append(claims, c)
		}
	}
	w.doc = nil
	if text != "" {
		w.doc = newRig(t, text).doc
	}
	w.doc = w.doc.WithClaims(claims)
	w.members = NewMembers(w.doc)
	for _, e := range w.ends {
		w.members.Put(e)
	}
	w.filter = New(w.doc, w.members, services, NewFlows(maphash.MakeSeed()), NewCounts())
}

// clients returns the IDs of the other endpoints that may connect to a TCP port of one. The filter and Decide must agree in both families.
func (w *town) clients(t *testing.T, to string, port uint16) string {
	t.Helper()
	var ids []string
	for _, id := range slices.Sorted(maps.Keys(w.ends)) {
		var passes []bool
		for family, src := range w.ends[id].Addrs {
			dst := w.ends[to].Addrs[family]
			frame := tcp(src.String(), dst.String(), 40000, port, tcpSYN)
			passes = append(passes, w.filter.Judge(1, 0, frame, len(frame)), w.members.Decide(src, dst, protoTCP, port).Action == Allow)
		}
		if len(slices.Compact(slices.Clone(passes))) > 1 {
			t.Errorf("from %s to %s the filter and Decide say %v, for IPv4 and then IPv6", id, to, passes)
		}
		if passes[0] && id != to {
			ids = append(ids, id)
		}
	}
	return strings.Join(ids, " ")
}

func (w *town) wantClients(t *testing.T, to string, port uint16, want string) {
	t.Helper()
	if got := w.clients(t, to, port); got != want {
		t.Errorf("port %d of %s with %q accepts %q, want %q", port, to, w.ends[to].Labels[LabelFrom], got, want)
	}
}

func TestLabelSyntax(t *testing.T) {
	for value, want := range map[string][]string{
		"none":                           nil,
		" none ;\n":                      nil,
		"*":                              {"* -> db"},
		"web tcp 5432; backup tcp 5432":  {"web -> db tcp 5432", "backup -> db tcp 5432"},
		"web  tcp,udp\t53,80-90\r\napi;": {"web -> db tcp,udp 53,80-90", "api -> db"},
		"edge/traefik,client:Phone icmp": {"edge/traefik,client:Phone -> db icmp"},
		"host:*,10.0.0.0/8,fd00::1 47":   {"host:*,10.0.0.0/8,fd00::1 -> db 47"},
		"my_app.v2,3proxy,1.0":           {"my_app.v2,3proxy,1.0 -> db"},
	} {
		if err := CheckLabels(labelled(LabelFrom, value)); err != nil {
			t.Error(err)
		}
		doc := (*Document)(nil).WithClaims([]Claim{{Service: "db", Value: value}})
		var got []string
		for i := range doc.Claimed {
			if text, allows := strings.CutPrefix(doc.RuleText(i), "allow "); allows {
				got = append(got, strings.TrimSuffix(text, " (weave.allow-from)"))
			}
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%q (-want +got):\n%s", value, diff)
		}
	}
}

// A refusal names the label and its value, and ends with the remedy.
func TestLabelRefusals(t *testing.T) {
	const (
		forms  = "write SERVICE, PROJECT/SERVICE, client:NAME, host:NAME, a subnet or *, as in 'web,api tcp 5432', or else none"
		lists  = "peers with commas and no spaces, then protocols and ports; a semicolon ends an entry"
		names  = "is no address or subnet; write none, * or entries like '203.0.113.0/24 tcp 443', without names"
		quotes = "remove the quotes, which have become part of the value"
		empty  = "it is empty; write none to allow nothing, or * to allow everything"
		subnet = "should be like 10.32.1.0/24 or fd00:1::/64"
	)
	for _, c := range []struct{ key, value, want string }{
		{LabelFrom, "web 5432", "did you mean 'web tcp 5432'?"},
		{LabelFrom, "web 80", "80 is the number of an IP protocol here, not a port; did you mean 'web tcp 80'?"},
		{LabelFrom, "web tcp/5432", "did you mean 'web tcp 5432'?"},
		{LabelFrom, "api; web 53/udp", "did you mean 'web udp 53'?"},
		{LabelFrom, "web:5432", `"web:5432" is no peer; ` + forms},
		{LabelFrom, "5432", `"5432" is no peer; ` + forms},
		{LabelFrom, "all", `"all" is no peer; ` + forms},
		{LabelFrom, "tcp 5432", `"tcp" is no peer; ` + forms},
		{LabelFrom, "none tcp 80", `"none" is no peer; ` + forms},
		{LabelFrom, "host:", forms},
		{LabelFrom, "a/b/c", forms},
		{LabelFrom, "${WEB}", forms},
		{LabelFrom, "web, api tcp 80", lists},
		{LabelFrom, "web, api", lists},
		{LabelFrom, "web tcp 80, api tcp 81", lists},
		{LabelFrom, "allow web tcp 80", lists},
		{LabelFrom, strings.Repeat("a,", 64) + "a", lists},
		{LabelFrom, strings.Repeat("a;", 65), "join those with equal ports by commas"},
		{LabelFrom, "web TCP 80", "should be tcp, udp, sctp, icmp or a number up to 255"},
		{LabelFrom, "web tcp http", `invalid port "http", should be like 80 or 8000-8100`},
		{LabelFrom, "web icmp 8", "icmp has no ports"},
		{LabelFrom, `"web tcp 80"`, quotes},
		{LabelFrom, "“web” tcp 80", quotes},
		{LabelFrom, "web tcp 80–90", "– is an en dash (U+2013): type -"},
		{LabelFrom, "my–app", "– is an en dash (U+2013): type -"},
		{LabelFrom, "10.0.0.1/24", "should be 10.0.0.0/24"},
		{LabelFrom, "10.0.0.256", subnet},
		{LabelFrom, "10.0.0.*", subnet},
		{LabelFrom, "10.0/16", subnet},
		{LabelFrom, "[fd00::1]:80", subnet},
		{LabelFrom, "", empty},
		{LabelOut, " ; ", empty},
		{LabelOut, "example.com tcp 443", `"example.com" ` + names},
		{LabelOut, "https://example.com", names},
		{LabelOut, "host:host1", names},
		{LabelOut, "'none'", quotes},
		{LabelOut, "203.0.113.1 443", "did you mean '203.0.113.1 tcp 443'?"},
	} {
		err := CheckLabels(labelled(c.key, c.value))
		head := fmt.Sprintf("the label %s=%q cannot be read: ", c.key, c.value)
		if err == nil || !strings.HasPrefix(err.Error(), head) || !strings.HasSuffix(err.Error(), c.want) {
			t.Errorf("got %v, want %s…%s", err, head, c.want)
		}
	}
}

// A misspelled key would leave a container open, so it is refused. Other labels are not.
func TestLabelKeys(t *testing.T) {
	for _, key := range []string{
		"weave.allow_from", "weave.allowFrom", "Weave.Allow-Out", "weave-allow-from", "weave.allow-form", "weave.alow-from", "weave.allow–from",
		"weave.allow-from ", "weave.allow-from.1", "weave.allow", "weave.allow-to", "weave.allow-in", "weave.allow-outbound", "weave.allow-egress",
		"works.weave.allow-from", "weave.deny-out",
	} {
		late := Endpoint{Labels: labelled(key, "*")}
		from := late.Claim(LabelFrom)
		if out := late.Claim(LabelOut); from.Value != "none" || out.Value != "none" {
			t.Errorf("%q: a container that runs with it claims %v and %v, want none", key, from, out)
		}
		err := CheckLabels(labelled(key, "none"))
		if err == nil || !strings.Contains(err.Error(), key) || !strings.HasSuffix(err.Error(), "weave knows weave.allow-from and weave.allow-out") {
			t.Errorf("%q: got %v, want a refusal that names both labels", key, err)
		}
	}
	for _, key := range []string{
		"", "weave", "weave.allow-addresses", "weave.cidr", "weave.name", "weave.dns", "weave.single", "weave.peer", HostLabel, UnknownLabel,
		"weavers.x", "weave.layout", "works.weave.role", "traefik.allow-from",
	} {
		if err := CheckLabels(labelled(key, "any text, even; this")); err != nil {
			t.Error(err)
		}
	}
}

func FuzzLabel(f *testing.F) {
	for _, seed := range []string{"none", "web tcp 5432; a/b,client:c,host:d udp 1-2", "10.0.0.0/8,::1 47\n*", "web 80", "web tcp/80 udp"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, value string) {
		c := Claim{Service: "db", Project: "shop", Value: value}
		doc := (*Document)(nil).WithClaims([]Claim{c})
		allows := func(r Rule) bool { return r.Action == Allow }
		if CheckLabels(labelled(LabelFrom, value)) != nil && slices.ContainsFunc(doc.Rules, allows) {
			t.Error("a label that cannot be read allows a connection")
		}
		if out := c.OutRules(); out[len(out)-1].Action != Deny || CheckLabels(labelled(LabelOut, value)) != nil && len(out) > 1 {
			t.Errorf("the rules for the outside are %+v", out)
		}
	})
}

// namesakes returns a town in which every kind of endpoint is named web.
func namesakes() *town {
	var w town
	w.add("own", sharing(replicaOf("shop", "web")))
	w.add("other", sharing(replicaOf("blog", "web")))
	w.add("loose", Endpoint{Names: []string{"web"}})
	w.add("client", Endpoint{Client: "web", Names: []string{"web"}})
	w.add("host", Endpoint{Host: true, Peer: "p2", Nickname: "web", Names: []string{"web"}, Labels: labelled(HostLabel, "web")})
	w.add("guest", Endpoint{Peer: "p2", Nickname: "web", Names: []string{"job"}})
	w.add("poser", Endpoint{Peer: "p2", Nickname: "web", Names: []string{"poser"}, Labels: labelled(HostLabel, "web")})
	w.add("image", Endpoint{Names: []string{"copy"}, Labels: labelled(LabelProject, "shop", "com.docker.compose.service", "web")})
	w.add("stopped", Endpoint{Names: []string{"pause"}, Stopped: []Container{replicaOf("shop", "web")}})
	w.add("unknown", Endpoint{Labels: Doubted(nil, UnknownNames, UnknownLabels)})
	w.add("unlabelled", Endpoint{Names: []string{"web"}, Labels: Doubted(nil, UnknownLabels)}) // it may be of any project
	return &w
}

func TestLabelPeers(t *testing.T) {
	for _, c := range []struct{ project, value, want string }{
		{"shop", "none", ""},
		{"shop", "*", "client guest host image loose other own poser stopped unknown unlabelled"},
		{"shop", "web", "loose own"},
		{"blog", "web", "loose other"},
		{"", "web", "loose"},
		{"shop", "w*", "loose own"},
		{"shop", "shop/web", "own"},
		{"shop", "blog/web", "other"},
		{"", "*/web", "other own"},
		{"shop", "shop-web-1", "own"},
		{"shop", "blog-web-1", ""},
		{"shop", "job", "guest"},
		{"shop", "client:Web", "client"},
		{"shop", "client:*", "client"},
		{"shop", "host:web", "host"},
		{"shop", "host:p2", "host"},
		{"shop", "host:*", "host"},
		{"shop", "host:host1", ""},
		{"shop", "10.0.0.2/31,fd00::2/127", "loose other"},
		{"shop", "blog/web,job tcp 80; host:web tcp 70-90; web tcp 81; client:web udp 80", "guest host other"},
		{"shop", "web; web 80", ""}, // a label that cannot be read allows nothing
	} {
		w := namesakes()
		db := Container{Names: []string{"db"}, Labels: labelled(LabelFrom, c.value)}
		if c.project != "" {
			db = replicaOf(c.project, "db", LabelFrom, c.value)
		}
		w.add("db", sharing(db))
		w.enforce(t, "")
		w.wantClients(t, "db", 80, c.want)
		w.wantClients(t, "unknown", 80, "") // it may have a label
		if got := len(strings.Fields(w.clients(t, "own", 80))); got != len(w.ends)-1 {
			t.Errorf("a container without a label accepts %d of the %d others", got, len(w.ends)-1)
		}
	}
}

// Each container has its own label, also beside an equal service of another project, and beside an earlier version of its own service.
func TestLabelsStayApart(t *testing.T) {
	var w town
	for _, project := range []string{"shop", "blog"} {
		w.add(project+"-web", sharing(replicaOf(project, "web")))
		w.add(project+"-db", sharing(replicaOf(project, "db", LabelFrom, "web tcp 5432")))
	}
	w.add("shop-next", sharing(replicaOf("shop", "db", LabelFrom, "db tcp 5432")))
	w.add("shop-bare", sharing(replicaOf("shop", "db")))
	w.enforce(t, "")
	w.wantClients(t, "shop-db", 5432, "shop-web")
	w.wantClients(t, "blog-db", 5432, "blog-web")
	w.wantClients(t, "shop-next", 5432, "shop-bare shop-db")
	w.wantClients(t, "shop-bare", 5432, "blog-db blog-web shop-db shop-next shop-web")
}

// Containers in one namespace accept what any of their labels allows. One without a label adds nothing, and a stopped one counts.
func TestLabelsOfPods(t *testing.T) {
	db := replicaOf("shop", "db", LabelFrom, "web tcp 5432")
	exporter := replicaOf("shop", "exporter", LabelFrom, "monitor tcp 9100")
	bare := replicaOf("shop", "bare")
	var w town
	w.add("web", sharing(replicaOf("shop", "proxy"), replicaOf("shop", "web")))
	w.add("monitor", sharing(replicaOf("shop", "monitor")))
	w.add("pod", sharing(bare, db, exporter))
	w.add("joined", Endpoint{Names: db.Names, Labels: db.Labels, Stopped: []Container{exporter, bare}})
	w.add("waiting", Endpoint{Names: bare.Names, Labels: bare.Labels, Stopped: []Container{db, exporter}})
	w.enforce(t, "")
	for _, id := range []string{"pod", "joined", "waiting"} {
		w.wantClients(t, id, 5432, "web")
		w.wantClients(t, id, 9100, "monitor")
		w.wantClients(t, id, 80, "")
	}
}

// A connection must pass both the label and the policy. An audit or a draft lifts neither.
func TestLabelsBesidePolicy(t *testing.T) {
	var w town
	for _, name := range []string{"both", "label", "neither", "policy"} {
		w.add(name, Endpoint{Names: []string{name}})
	}
	w.add("db", Endpoint{Names: []string{"db"}, Labels: labelled(LabelFrom, "both,label tcp 80")})
	const some = "group some name both,policy\nallow some -> *\ndefault deny\n"
	for text, want := range map[string]string{
		"default allow\n": "both label",
		"default deny\n":  "",
		some:              "both",
		"group l name label\ndeny l -> * tcp 80\nallow * -> *\ndefault deny\n": "both",
		Audited(some):                      "both label",
		WithDraft(some, "default allow\n"): "both",
		WithDraft(some, "default deny\n"):  "both",
	} {
		w.enforce(t, text)
		if got := w.clients(t, "db", 80); got != want {
			t.Errorf("db accepts %q, want %q under\n%s", got, want, text)
		}
		if audits := strings.Contains(text, "audits"); w.doc.Audit || (w.doc.Draft != nil) != audits {
			t.Errorf("the audit is %v and the draft %v under\n%s", w.doc.Audit, w.doc.Draft, text)
		}
	}

	w.enforce(t, some)
	text := func(rule int) string {
		if rule < 0 {
			return ""
		}
		return w.doc.RuleText(rule)
	}
	const entry = "allow both,label -> db tcp 80 (weave.allow-from)"
	for id, want := range map[string][2]string{
		"both": {entry, "allow some -> *"}, "label": {entry, ""}, "policy": {"", "deny * -> db (weave.allow-from)"},
	} {
		v := w.members.Decide(w.ends[id].Addrs[0], w.ends["db"].Addrs[0], protoTCP, 80)
		if got := [2]string{text(v.Claim), text(v.Rule)}; got != want {
			t.Errorf("%s passes the entry and ends at the rule %q, want %q", id, got, want)
		}
	}
	r := &rig{t: t, filter: w.filter, now: 1}
	r.want(false, tcp("10.0.0.1", "10.0.0.5", 81, 40000, 0x10), "an unasked packet")
	w.enforce(t, "")
	r.filter = w.filter
	r.want(true, tcp("10.0.0.5", "10.0.0.3", 40000, 81, tcpSYN), "a labelled container's own connection")
	r.want(true, tcp("10.0.0.3", "10.0.0.5", 81, 40000, tcpSYN|0x10), "its reply")
}

// An outCase is a connection to the outside, with the text of the rule that decides on it.
type outCase struct {
	to    string
	proto uint8
	port  uint16
	want  string // "" if it passes without a rule
}

func checkOut(t *testing.T, rules []OutRule, cases ...outCase) {
	t.Helper()
	for _, c := range cases {
		r := DecideOut(rules, netip.MustParseAddr(c.to), c.proto, c.port)
		if r.Text != c.want || (r.Action == Deny) != strings.HasPrefix(c.want, "deny") {
			t.Errorf("%s %s %d: %s by %q, want %q", c.to, ProtoName(c.proto), c.port, r.Action, r.Text, c.want)
		}
	}
}

func TestOutsideByLabel(t *testing.T) {
	rules := func(pairs ...string) []OutRule {
		e := sharing(replicaOf("shop", "web", pairs...))
		return e.Claim(LabelOut).OutRules()
	}
	const denied = "deny shop/web -> * (weave.allow-out)"
	const allowed = "allow shop/web -> 203.0.113.0/24,2001:db8::1 tcp 443 (weave.allow-out)"
	checkOut(t, rules(LabelOut, "203.0.113.0/24,2001:db8::1 tcp 443; * icmp"),
		outCase{"203.0.113.9", protoTCP, 443, allowed},
		outCase{"2001:db8::1", protoTCP, 443, allowed},
		outCase{"203.0.113.9", protoTCP, 80, denied},
		outCase{"203.0.113.9", protoUDP, 443, denied},
		outCase{"203.0.114.9", protoTCP, 443, denied},
		outCase{"2001:db8::2", protoICMPv6, 0, "allow shop/web -> * icmp (weave.allow-out)"})
	for _, value := range []string{"none", "", "*; example.com"} {
		checkOut(t, rules(LabelOut, value),
			outCase{"192.0.2.1", protoTCP, 443, denied},
			outCase{"2001:db8::1", 47, 0, denied},
			outCase{"192.0.2.1", protoSCTP, 53, denied},
			outCase{"192.0.2.1", protoUDP, 53, ""},
			outCase{"192.0.2.1", protoTCP, 53, ""})
	}
	if got := rules(LabelFrom, "none"); got != nil {
		t.Errorf("a container without %s has the rules %v", LabelOut, got)
	}
}

// Only rules that name addresses apply to the outside: neither * as a destination nor the default does.
func TestOutsideByPolicy(t *testing.T) {
	r := newRig(t, `
group web name web-*
group db label tier=data
group office subnet 198.51.100.0/24
deny * -> * udp
deny web -> db
allow db -> 203.0.113.7 tcp 443
deny db -> 0.0.0.0/0
deny 10.0.0.2 -> office,db tcp
deny web -> 10.0.0.128/25
allow * -> 192.0.2.0/24
default deny
`)
	of := func(own string) []OutRule {
		return r.members.Concerning(r.doc.OutRules(), []netip.Prefix{netip.MustParsePrefix(own)})
	}
	checkOut(t, of("10.0.1.1/16"),
		outCase{"203.0.113.7", protoTCP, 443, "allow db -> 203.0.113.7 tcp 443"},
		outCase{"203.0.113.7", protoTCP, 80, "deny db -> 0.0.0.0/0"},
		outCase{"192.0.2.1", protoTCP, 80, "deny db -> 0.0.0.0/0"},
		outCase{"192.0.2.1", protoUDP, 53, ""},
		outCase{"2001:db8::1", protoUDP, 80, ""})
	checkOut(t, of("10.0.0.2/16"),
		outCase{"198.51.100.1", protoTCP, 80, "deny 10.0.0.2 -> office,db tcp"},
		outCase{"198.51.100.1", protoUDP, 80, ""})
	checkOut(t, of("10.0.0.1/25"), outCase{"10.0.0.129", protoTCP, 80, "deny web -> 10.0.0.128/25"})
	if got := of("10.0.0.1/16"); len(got) > 0 {
		t.Errorf("a container whose rules name only its own subnet has the rules %v for the outside", got)
	}
	for _, doc := range []*Document{nil, newRig(t, sample).doc, newRig(t, "allow * -> 192.0.2.0/24\ndefault deny\n").doc} {
		if got := doc.OutRules(); len(got) > 0 {
			t.Errorf("a policy that denies no address has the rules %v for the outside", got)
		}
	}
}
