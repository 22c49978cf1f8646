package netnstests

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	mdns "github.com/miekg/dns"

	"weave.example/weave/netns-tests/lab"
)

const outsideName = "www.example.com"

// Whether a check also looks names up with the C library, which costs several processes.
const withLibrary, queriesOnly = true, false

func (c *rowContainer) in(network string) bool { return slices.Contains(c.networks, network) }

func (c *rowContainer) internal() bool { return c.in("closed") || c.in("safe") }

// attachedTo returns the container's weave networks.
func (c *rowContainer) attachedTo() (networks []string) {
	if c.way != viaNetwork && c.way != viaCNI && c.way != "" {
		return []string{"weave"}
	}
	for _, name := range c.networks {
		if _, ok := weaveNetworks[name]; ok {
			networks = append(networks, name)
		}
	}
	return networks
}

// firstNames returns the names that the container looks up as it starts: one of weave, and one of the outside if it may find that. It returns
// nil if the container joins weave only after its start.
func (c *rowContainer) firstNames() []string {
	networks := c.attachedTo()
	if len(networks) == 0 || c.way == viaAttach || c.way == viaLabel && c.host.engine == "docker" {
		return nil
	}
	if c.internal() {
		return []string{weaveNetworks[networks[0]].member}
	}
	return []string{weaveNetworks[networks[0]].member, outsideName}
}

// ownAnswer returns what outside names resolve to in a container that cannot do as a twin does, and "" for all others. It returns noAnswer
// for a container that has no server but the daemon, if that is down.
func (s *runningSite) ownAnswer(c *rowContainer, up bool) string {
	switch {
	case c.dns:
		return ""
	case c.network == "none" || c.way == viaCNI: // these get the answers of the host's resolver from the daemon
		if !up {
			return noAnswer
		} else if s.loopback {
			return loopbackAnswer
		}
		return ordinaryAnswer
	case !up && s.loopback && s.host.engine == "podman" && !s.host.user && c.way == viaNetwork && !c.in("app"):
		return ordinaryAnswer // Podman runs no server for weave's networks, and only the daemon reaches the host's loopback interface
	}
	return ""
}

// weaveAnswers returns the questions that weave must answer for a container, with their answers.
func (s *runningSite) weaveAnswers(c *rowContainer) map[question]string {
	networks := c.attachedTo()
	if len(networks) == 0 {
		return nil
	}
	want := map[question]string{forA("missing.weave.local"): noSuchName}
	for _, n := range weaveNetworks {
		want[forA(n.member+".weave.local")] = noSuchName
	}
	for _, name := range networks {
		maps.Copy(want, s.far.answers[name])
	}
	first := slices.Min(networks) // all have both names
	want[forA("db.weave.local")] = s.far.members[first]
	if !c.in("app") || s.local == nil {
		want[forA("db")] = s.far.members[first]
	}
	name := replicaName(s.host.Machine)
	replicasIn := func(network string) string {
		return sortedList(strings.Fields(s.far.members[network] + " " + s.replicas[network])...)
	}
	want[forA(name+".weave.local")] = replicasIn(first)
	nearestIn := func(network string) string { return cmp.Or(s.replicas[network], s.far.members[network]) }
	want[forA("nearest."+name+".weave.local")] = nearestIn(first)
	want[forA("nearest."+name+"."+first)] = nearestIn(first)
	if !c.in("app") {
		want[forA(name)] = replicasIn(first)
		want[forA("nearest."+name)] = nearestIn(first)
	} else if i := slices.IndexFunc(networks, func(n string) bool { return s.replicas[n] != "" }); i >= 0 {
		want[forA(name)] = replicasIn(networks[i])
		want[forA("nearest."+name)] = nearestIn(networks[i])
	}
	if c.internal() && !c.twin.reachesServerByTCP() { // an old Podman's server has no TCP, and weave leaves a refused connection refused
		maps.DeleteFunc(want, func(q question, _ string) bool { return q.transport == "tcp" })
	}
	return want
}

// reachesServerByTCP reports whether one of the container's name servers accepts a connection.
func (c *rowContainer) reachesServerByTCP() bool {
	return slices.ContainsFunc(c.servers(), func(server string) bool {
		conn, err := c.dial("tcp", server, "53")
		return err == nil && conn.Close() == nil
	})
}

// otherQuestions returns questions that are not weave's to answer for a container.
func (s *runningSite) otherQuestions(c *rowContainer, up bool) []question {
	www := forA(outsideName)
	all := []question{www, www.byTCP(), www.as(mdns.TypeAAAA), forA("missing.example.net"), forA("nearest.example.net"), forA("missing"), forPTR("192.0.2.99")}
	if c.in("app") && s.local != nil {
		for _, name := range []string{"db", "local", "local.app", "db.dns.podman", "linked", s.local.hostname} {
			all = append(all, forA(name))
		}
		all = append(all, forA("db").byTCP(), forPTR(s.local.addr))
	}
	if !up || len(c.attachedTo()) == 0 {
		all = append(all, forA("web"), forA("shop"))
	}
	if len(c.attachedTo()) == 0 {
		all = append(all, forA("web.weave.local"), forA("shop.weave.local"))
	} else if !up { // the keeper refuses TCP
		all = slices.DeleteFunc(all, func(q question) bool { return q == q.byTCP() })
	}
	return all
}

// outsideAnswer returns the result of a question to an outside server that resolves names to addr.
func outsideAnswer(q question, addr string) string {
	switch {
	case q.name != outsideName+".":
		return noSuchName
	case q.kind != mdns.TypeA:
		return noRecords
	}
	return addr
}

// failed reports whether the result of a question is an error of any kind.
func failed(result string) bool {
	_, code := mdns.StringToRcode[result]
	return code || result == noAnswer
}

// differences collects what a container does wrong.
type differences []string

func (d *differences) compare(what any, got, want, source string) {
	if got != want {
		*d = append(*d, fmt.Sprintf("%v: %s; %s %s", what, got, source, want))
	}
}

func (d differences) err(c *rowContainer) error {
	if len(d) == 0 {
		return nil
	}
	slices.Sort(d)
	return fmt.Errorf("it asks %v:\n%s", c.servers(), strings.Join(d, "\n"))
}

// compareOthers compares the answers to questions that are not weave's with the twin's.
func (s *runningSite) compareOthers(d *differences, c *rowContainer, questions []question, up bool) {
	own := s.ownAnswer(c, up)
	if own == noAnswer {
		return
	}
	var twins []string
	var asking sync.WaitGroup
	if own == "" {
		asking.Go(func() { twins = c.twin.askAll(questions) })
	}
	results := c.askAll(questions)
	asking.Wait()
	for i, q := range questions {
		got := results[i]
		if own != "" {
			d.compare(q, got, outsideAnswer(q, own), "want")
			continue
		}
		// The kind of failure is the server's choice, and the twin of a container in weave's network may have another server.
		if c.way != viaNetwork && c.way != viaCNI || s.host.engine == "docker" || !failed(got) || !failed(twins[i]) {
			d.compare(q, got, twins[i], "the twin gets")
		}
		// Equal answers prove little if the twin's are failures.
		if q == forA(outsideName) && !c.internal() && failed(twins[i]) || q == forA("db") && twins[i] != s.local.addr {
			d.compare(q, "the twin gets "+twins[i], "an answer", "want")
		}
	}
}

// compareLookUps compares what the C library finds, where search domains and the order of servers matter.
func (s *runningSite) compareLookUps(d *differences, c *rowContainer, up bool) {
	var names, others []string
	want := s.weaveAnswers(c)
	if networks := c.attachedTo(); up && len(networks) > 0 {
		member := weaveNetworks[networks[0]].member
		names = []string{member, member + "." + networks[0]}
	}
	own := s.ownAnswer(c, up)
	if !c.internal() && own != noAnswer {
		others = []string{outsideName}
		if c.twin != nil && (c.way != viaProxy || !s.host.user) { // the proxy adds the host's search domains, and rootless Docker does not
			others = append(others, "nas")
		}
	}
	// Podman does not put a network that is connected later into the search list, so db.weave.local comes first until a restart.
	searchesApp := s.host.engine == "docker" || c.network == "app"
	if c.in("app") && s.local != nil && searchesApp {
		others = append(others, "db")
	}
	api := replicaName(s.host.Machine)
	if _, ok := want[forA(api)]; ok && up {
		if names = append(names, api); !searchesApp {
			want[forA(api)] = want[forA(api+".weave.local")]
		}
	}
	output, twins := c.lookUp(slices.Concat(names, others)...), ""
	if own == "" && len(others) > 0 {
		twins = c.twin.lookUp(others...)
	}
	for _, name := range names {
		if got := lookedUp(output, name); !slices.Contains(strings.Fields(want[forA(name)]), got) {
			d.compare("look-up of "+name, got, want[forA(name)], "want one of")
		}
	}
	for _, name := range others {
		if own != "" {
			d.compare("look-up of "+name, lookedUp(output, name), own, "want")
		} else {
			d.compare("look-up of "+name, lookedUp(output, name), lookedUp(twins, name), "the twin gets")
		}
	}
}

// compareRoutes checks that a container reaches the machines of the name servers on another port, and not through weave.
func (s *runningSite) compareRoutes(d *differences, c *rowContainer) {
	if c.twin == nil || c.internal() || c.way == viaCNI {
		return
	}
	for _, server := range []string{s.ordinary, s.chosen} {
		if link := c.linkTo(server); strings.HasPrefix(link, "ethwe") {
			d.compare("route to "+server, link, c.twin.linkTo(server), "the twin has")
		} else if conn, err := c.dial("tcp", server, "80"); err != nil {
			d.compare("port 80 of "+server, err.Error(), "a connection", "want")
		} else {
			conn.Close()
		}
	}
}

// eachRow checks all rows at once, and reports those that fail.
func (s *runningSite) eachRow(t *testing.T, state string, check func(*rowContainer) error) {
	t.Helper()
	if s.host.engine == "podman" {
		for _, c := range slices.Concat(s.subjects, s.twins) {
			c.forgetGateways(t)
		}
	}
	errs := make([]error, len(s.subjects))
	var all sync.WaitGroup
	for i, c := range s.subjects {
		all.Go(func() { errs[i] = check(c) })
	}
	all.Wait()
	for i, err := range errs {
		if err != nil {
			t.Errorf("%s [%v]: %v", state, s.subjects[i].nameRow, err)
		}
	}
}

// check waits until every row has the right answers from a running daemon, and then looks for leaks.
func (s *runningSite) check(t *testing.T, state string, library bool) {
	t.Helper()
	s.eachRow(t, state, func(c *rowContainer) error {
		return lab.Eventually(soon, func() error {
			var d differences
			want := s.weaveAnswers(c)
			questions := slices.Collect(maps.Keys(want))
			for i, got := range c.askAll(questions) {
				d.compare(questions[i], got, want[questions[i]], "want")
			}
			s.compareOthers(&d, c, s.otherQuestions(c, true), true)
			s.compareRoutes(&d, c)
			if library {
				s.compareLookUps(&d, c, true)
			}
			return d.err(c)
		})
	})
	for _, c := range s.subjects { // one by one, because the servers cannot tell who asks
		questions := slices.Collect(maps.Keys(s.weaveAnswers(c)))
		for _, network := range c.attachedTo() {
			questions = append(questions, forA(weaveNetworks[network].member).as(mdns.TypeAAAA))
		}
		if leaked := s.leaks(c, questions...); leaked != nil {
			t.Errorf("%s [%v]: outside servers were asked for %v", state, c.nameRow, leaked)
		}
	}
}

// checkInternal checks that no query of an internal network reaches an outside server, unless the engine lets the twin's do so.
func (s *runningSite) checkInternal(t *testing.T) {
	t.Helper()
	secret := forA("secret.example.com")
	for _, c := range s.subjects {
		if c.internal() && s.leaks(c, secret, secret.byTCP()) != nil && s.leaks(c.twin, secret, secret.byTCP()) == nil {
			t.Errorf("internal network [%v]: an outside server got its query, and not the twin's", c.nameRow)
		}
	}
}

// leaks asks questions in a container and returns the names among them that reached an outside server.
func (s *runningSite) leaks(c *rowContainer, questions ...question) (names []string) {
	for _, server := range s.outside {
		server.take()
	}
	c.askAll(questions)
	for _, server := range s.outside {
		for _, name := range server.take() {
			if slices.ContainsFunc(questions, func(q question) bool { return q.name == name }) {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// checkDown checks every row right after the daemon has gone. Outside names must resolve at the first attempt. Names that may be weave's
// can wait for the next daemon at first.
func (s *runningSite) checkDown(t *testing.T, state string) {
	t.Helper()
	s.eachRow(t, state, func(c *rowContainer) error {
		var first differences
		s.compareOthers(&first, c, []question{forA(outsideName)}, false)
		if err := first.err(c); err != nil {
			return fmt.Errorf("at once: %w", err)
		}
		return lab.Eventually(soon, func() error {
			var d differences
			s.compareOthers(&d, c, s.otherQuestions(c, false), false)
			if q := forA("web.weave.local"); len(c.attachedTo()) > 0 {
				d.compare(q, c.ask(q), noSuchName, "want")
				d.compare(q.byTCP(), c.ask(q.byTCP()), noAnswer, "want")
			}
			s.compareRoutes(&d, c)
			if len(d) == 0 {
				s.compareLookUps(&d, c, false)
			}
			return d.err(c)
		})
	})
}

// checkFirstQueries checks what the containers found with their first instructions.
func (s *runningSite) checkFirstQueries(t *testing.T, state string) {
	t.Helper()
	s.eachRow(t, state, func(c *rowContainer) error {
		names := c.firstNames()
		if names == nil {
			return nil
		}
		var output string
		err := lab.Eventually(settle, func() error {
			if output = c.read(firstFile); output == "" {
				return errors.New("the look-ups have not ended")
			}
			return nil
		})
		if err != nil {
			return err
		}
		var d differences
		for _, name := range names {
			want := s.ownAnswer(c, true)
			if name != outsideName {
				want = s.weaveAnswers(c)[forA(name)]
			} else if want == "" {
				want = c.twin.ask(forA(name))
			}
			d.compare("look-up of "+name, lookedUp(output, name), want, "want")
		}
		return d.err(c)
	})
}
