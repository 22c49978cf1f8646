package netnstests

import (
	"context"
	_ "embed"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	mdns "github.com/miekg/dns"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// The tests in this file use the machine's nft in the areas hosts and long, and the current one in the area engines.

var weaveTables = regexp.MustCompile(`(?ms)^table \w+ weave.*?^}\n`)

// checkSaved checks that the tables that a test leaves on its first host would load at a boot.
func checkSaved(t *testing.T, l *lab.Lab) {
	plain := area.Selected(area.Hosts) || area.Selected(area.Long)
	if t.Failed() || !plain || len(l.Hosts) == 0 || l.Hosts[0].Bin != "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), settle)
	defer cancel()
	n := l.Hosts[0].NS
	r := n.Run(ctx, nil, "", "nft", "list", "ruleset")
	if saved := strings.Join(weaveTables.FindAllString(r.Stdout, -1), ""); r.RC == 0 && saved != "" {
		checkWords(t, saved)
		r = n.Run(ctx, nil, saved, "unshare", "--net", "nft", "-f", "-")
	}
	if lab.Ordinary() && strings.Contains(r.Stderr, "Message too long") {
		t.Log("the saved ruleset is not checked: without root, nft cannot enlarge its socket's buffer for it")
		return
	}
	if r.RC != 0 && r.Err == nil { // a test that needs nft says so itself
		t.Errorf("the saved ruleset does not load: %.2000s", r.Stderr)
	}
}

// nftKeywords holds the words that nft 0.9.8 does not read as names, one in each line.
//
//go:embed testdata/nft-keywords.txt
var nftKeywords string

var (
	declaredName = regexp.MustCompile(`(?m)^\t?(?:table \w+|chain|set|map|counter) (\S+) +\{`)
	plainName    = regexp.MustCompile(`^[a-zA-Z_.][\w./-]*$`)

	// commented matches the rules that nft.Unsaved lists: those with a field that has no type, the lookup of ports, and the queue of iptables.
	commented = regexp.MustCompile(`@th,\d{2,}|icmp(v6)? id|@cut(spill)?[46]|vmap @ports|queue |NFQUEUE`)
)

// checkWords checks that every nft reads the names in weave's saved tables, and that no further rule becomes a comment.
func checkWords(t *testing.T, saved string) {
	t.Helper()
	keywords := strings.Fields(nftKeywords)
	for _, m := range declaredName.FindAllStringSubmatch(saved, -1) {
		if slices.Contains(keywords, m[1]) || !plainName.MatchString(m[1]) {
			t.Errorf("nft 0.9.8 does not read %q", m[0])
		}
	}
	for line := range strings.Lines(saved) {
		if _, rest, ok := strings.Cut(line, `"unsaved" #`); ok && !commented.MatchString(rest) {
			t.Errorf("a copy lacks the rule %s", line)
		}
	}
}

// loads passes saved rules to a command.
func loads(t *testing.T, n *lab.NS, saved string, words ...string) {
	t.Helper()
	if r := n.Run(t.Context(), nil, saved, words[0], words[1:]...); r.RC != 0 || r.Err != nil {
		t.Fatalf("%s: %v: %.2000s", words, r.Err, r.Stderr)
	}
}

// reloads saves a namespace's ruleset. It loads that in a new namespace, over the live ruleset, and in its place. It calls check after each.
func reloads(t *testing.T, n *lab.NS, check func()) (saved string) {
	t.Helper()
	saved = system(t, n, "nft", "list", "ruleset")
	checkWords(t, strings.Join(weaveTables.FindAllString(saved, -1), ""))
	loads(t, n, saved, "unshare", "--net", "nft", "-f", "-")
	for _, first := range []string{"", "flush ruleset\n"} {
		loads(t, n, first+saved, "nft", "-f", "-")
		check()
	}
	return saved
}

// passing matches what traffic and rewriting change in a ruleset, and the administrator's own rule, which a load may double.
var passing = regexp.MustCompile(`(fast|crowd|spill|renewed)[46]-\d+|meta l4proto (tcp|udp) |\t# count \d+|\t\tcounter accept\n`)

// ruleLines returns the sorted lines of a host's ruleset, without what is passing.
func ruleLines(t *testing.T, h *lab.Host) []string {
	t.Helper()
	return slices.Sorted(strings.Lines(passing.ReplaceAllString(nft(t, h, "--stateless", "--terse", "list", "ruleset"), "$1")))
}

// hasRuleLines waits until a host has these ruleLines.
func hasRuleLines(t *testing.T, h *lab.Host, want []string) {
	t.Helper()
	eventually(t, soon, func() error {
		got := ruleLines(t, h)
		if slices.Equal(got, want) {
			return nil
		}
		surplus := map[string]int{}
		for _, line := range got {
			surplus[line]++
		}
		for _, line := range want {
			if surplus[line]--; surplus[line] == 0 {
				delete(surplus, line)
			}
		}
		return fmt.Errorf("the rules differ by %.2000s", fmt.Sprint(surplus))
	})
}

// An administrator saves the rules of a busy host, and loads them at once, after changes, without a daemon, and at a boot.
func TestSavedRuleset(t *testing.T) {
	area.In(t, area.Long, area.Engines)
	t.Parallel()
	needs(t, "nft", "unshare", "iptables-nft", "iptables-legacy")
	s, hosts := rootScene(t)
	h, outside := hosts[0], hosts[2]
	for _, iptables := range []string{"iptables-nft", "ip6tables-nft"} {
		system(t, h.NS, "sh", "-ec", "$0 -A INPUT -j ACCEPT; $0 -P INPUT DROP; $0 -P FORWARD DROP; $0 -P OUTPUT ACCEPT", iptables)
	}
	run(t, h, "expose")
	run(t, h, "service", "export", "8080", "web2:80")
	const policy = "group web name web1\nallow * -> * tcp %d\nallow web -> * udp 90\nallow web -> * icmp\ndefault deny\n"
	s.policy(t, 1, fmt.Sprintf(policy, 80))
	works := func() {
		t.Helper()
		for _, service := range []string{"80", "udp", "icmp", "bigudp"} {
			s.allows(t, "web1", "web2", service)
		}
		s.denies(t, "web1", "web2", "81")
		greeted(t, outside.NS, h.IP+":8080", "hey.")
	}
	works()
	_, open, err := greeting(s.parties["web1"].ns, s.parties["web2"].ip+":80")
	must(t, err)
	defer open.Close()
	want := ruleLines(t, h)
	saved := reloads(t, h.NS, func() {
		hasRuleLines(t, h, want)
		must(t, talk(open, soon))
		works()
	})
	if log := h.Log(); strings.Contains(log, "forgetting its flows") {
		t.Error("a reload has made the policy forget its flows")
	}
	for _, iptables := range []string{"iptables-nft", "ip6tables-nft"} {
		loads(t, h.NS, system(t, h.NS, iptables+"-save"), iptables+"-restore")
	}
	hasRuleLines(t, h, want)
	works()

	// The daemon replaces a stale copy.
	stale := func() { t.Helper(); loads(t, h.NS, "flush ruleset\n"+saved, "nft", "-f", "-") }
	s.policy(t, 1, fmt.Sprintf(policy, 81))
	stale()
	s.allows(t, "web1", "web2", "81")
	s.denies(t, "web1", "web2", "80")
	run(t, h, "policy", "clear")
	saved += "table inet weave-esp {}\ntable inet weave-meter {}\ntable inet weave-ingress {}\n"
	stale()
	s.allows(t, "web2", "web1", "udp")
	lacks := func(pattern string) {
		t.Helper()
		eventually(t, soon, func() error {
			if left := regexp.MustCompile(`.*(`+pattern+`).*`).FindAllString(nft(t, h, "list", "ruleset"), 5); left != nil {
				return fmt.Errorf("the daemon has left %q", left)
			}
			return nil
		})
	}
	lacks(`weave-(policy|esp|meter|ingress)`)
	s.policy(t, 1, fmt.Sprintf(policy, 80))
	works()
	for _, iptables := range []string{"iptables-legacy", "ip6tables-legacy"} {
		loads(t, h.NS, system(t, h.NS, iptables+"-save", "-t", "filter"), iptables+"-restore")
	}
	works()

	// Without a daemon, the copy enforces its policy.
	run(t, h, "stop")
	stale()
	s.allows(t, "web1", "web2", "80")
	s.allows(t, "web1", "web2", "udp")
	s.denies(t, "web1", "web2", "81")
	s.denies(t, "web2", "web1", "udp")

	// At a boot it leaves the host its ports. A daemon then has the same rules as without the copy.
	run(t, hosts[1], "stop")
	run(t, outside, "stop")
	run(t, h, "reset", "--force")
	must(t, h.PowerOff(), h.PowerOn())
	system(t, outside.NS, "ip", "neighbour", "flush", "all") // the host has a new MAC address
	stale()
	greets(t, h.NS, ":8080", "own.")
	greeted(t, outside.NS, h.IP+":8080", "own.")
	greeted(t, h.NS, h.IP+":8080", "own.")
	launch(t, h, "--no-fastdp")
	for range 2 {
		lacks(`table bridge|table inet weave-|8080|10\.40\.`)
		stale()
	}
}

// A container saves and loads its rules, and still resolves names.
func TestSavedRulesetOfContainer(t *testing.T) {
	area.In(t, area.Hosts, area.Engines)
	t.Parallel()
	needs(t, "nft", "unshare", "iptables-nft")
	h := mesh(t, lab.Config{Hosts: 1}).Hosts[0]
	c, err := h.NewContainer()
	must(t, err)
	ip := strings.TrimSpace(run(t, h, "attach", "--name", "web", fmt.Sprint(c.PID)))
	serveCode(t, c.NS, "127.0.0.53", mdns.RcodeNotAuth)
	answered := func() {
		for _, network := range []string{"udp", "tcp"} {
			if m, err := query(c.NS, network, "127.0.0.53", "web.", mdns.TypeA); err != nil || !slices.Equal(addresses(m), []string{ip}) {
				t.Fatalf("by %s: %v, %v", network, m, err)
			}
		}
	}
	answered()
	reloads(t, c.NS, answered)
	if tables := system(t, c.NS, "nft", "list", "tables"); strings.Count(tables, "weave-names") != 2 {
		t.Errorf("the container has\n%s", tables)
	}
	loads(t, c.NS, system(t, c.NS, "iptables-nft-save"), "iptables-nft-restore")
	answered()
}

// Each of a host's tables can be listed by its name. The counts of flows leave no table behind, and go on after a flush.
func TestSavedTablesByName(t *testing.T) {
	area.In(t, area.Hosts, area.Engines)
	t.Parallel()
	needs(t, "nft", "unshare")
	h := mesh(t, lab.Config{Hosts: 2}).Hosts[0]
	attached(t, h, "--name", "web")
	good(t, h.Policy("allow * -> * tcp 80\ndefault deny\n"))
	counts := func(want bool) {
		t.Helper()
		eventually(t, soon, func() error {
			if tables := nft(t, h, "list", "tables"); strings.Contains(tables, "weave-flows") != want {
				return fmt.Errorf("the host has\n%s", tables)
			}
			return nil
		})
	}
	var watcher sync.WaitGroup
	watcher.Go(func() { h.Weave("policy", "suggest", "--for", "1m") })
	counts(true)
	for line := range strings.Lines(nft(t, h, "list", "tables")) {
		nft(t, h, "list", line)
	}
	saved := reloads(t, h.NS, func() {})
	nft(t, h, "flush", "ruleset")
	counts(true)
	must(t, h.KillAll())
	watcher.Wait()
	launch(t, h)
	counts(false)
	loads(t, h.NS, weaveFlows.FindString(saved), "nft", "-f", "-")
	counts(false)
}

var weaveFlows = regexp.MustCompile(`(?ms)^table bridge weave-flows.*?^}\n`)
