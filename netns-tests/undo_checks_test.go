package netnstests

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"weave.example/weave/netns-tests/lab"
)

// An attempt is one cell of the table in undo_test.go. Its subject is the container or host that asks to enter the network.
type attempt struct {
	*stage
	wish
	name    string
	dev     string   // the interface that the request creates
	inside  *lab.NS  // nil if the subject has no namespace at present
	dials   bool     // the subject is a user's daemon, which sends with `weave dial`
	first   bool     // the subject has its interface before its program sends
	blocked bool     // the obstacle is in place
	asked   []string // the addresses of the last request
	enter   func() lab.Result
}

// policy returns the stage's policy. Its groups count only the endpoints of the subject's host.
func (s *stage) policy(t *testing.T) string {
	const text = "default allow\ngroup here peer %s\ngroup suspects name suspect* peer %[1]s\ndeny suspects -> * tcp,udp %d\nallow here -> here\n"
	return fmt.Sprintf(text, s.report(t).Router.Name, deniedPort)
}

// tryAll tries the entrance with each of its obstacles.
func (s *stage) tryAll(t *testing.T) {
	s.populate(t)
	s.countDenied(t)
	t.Run("control: the probe passes without a policy", func(t *testing.T) {
		a := s.newAttempt(t)
		good(t, a.enter())
		eventually(t, settle, func() error {
			if !a.first {
				a.probe()
			}
			if a.passed.Load() == 0 {
				return fmt.Errorf("nothing from %s reaches the witness", a.name)
			}
			return nil
		})
	})
	good(t, s.peer.Policy(s.policy(t)))
	prints(t, "suspects", s.weave, "policy", "show")
	for _, o := range allObstacles {
		if s.meets&o.is != 0 && (!s.user || o.is&kernelRefuses == 0) {
			t.Run(o.name, func(t *testing.T) { s.newAttempt(t).try(t, o) })
		}
	}
}

func (s *stage) newAttempt(t *testing.T) *attempt {
	s.attempts++
	a := &attempt{stage: s, name: fmt.Sprint("suspect", s.attempts), dev: "ethwe"}
	a.addresses = []string{s.at(10 + s.attempts)}
	a.gateway = s.at(witnessAt)
	s.passed.Store(0)
	empty := s.holdings(t, nil)
	t.Cleanup(func() { s.awaitHoldings(t, "after the removal", nil, empty) })
	enter := s.door(t, a)
	a.enter = func() lab.Result {
		a.asked = a.cidrs()
		return enter()
	}
	return a
}

// try makes the request fail at an obstacle, checks the undo, and repeats the request without the obstacle.
func (a *attempt) try(t *testing.T, o obstacle) {
	remove := sync.OnceFunc(o.raise(t, a))
	defer remove()
	defer func() {
		if n := a.passed.Load(); n > 0 {
			t.Errorf("%d denied packets have passed", n)
		}
	}()
	inside := a.inside
	before := a.holdings(t, inside)

	a.blocked = true
	stop := a.keepProbing()
	defer stop()
	r := a.enter()
	a.probe()
	a.checkReason(t, o, r)
	keepsPort := a.late&o.is != 0 && a.network != "" // Docker's Join must not fail
	if keepsPort {
		a.checkUnknown(t)
	} else {
		a.awaitHoldings(t, "after the failure", inside, before)
	}
	if o.is&kernelRefuses == 0 { // a host that cannot enforce the policy may stop all traffic
		a.checkEarlier(t)
	}
	a.probe()
	stop()

	remove()
	a.blocked = false
	if o.is == serviceHeld && a.inside != nil && a.engine.Machine != nil && a.late == 0 { // a copy stays one while it runs
		good(t, a.start(t))
	}
	a.checkEarlier(t)
	retried := a.late&o.is&kernelRefuses != 0 || !keepsPort && a.late&o.is&(secondUsed|namesUnsaved) != 0 // weave attaches it by itself
	if !keepsPort && !retried && o.is != serviceHeld && a.network != numberedNetwork {
		a.checkReleased(t)
	}
	if !retried {
		good(t, a.enter())
	}
	if a.network != numberedNetwork {
		a.awaitName(t)
	}
	a.connects(t, a.at(witnessAt))
	a.probe()
	a.connects(t, a.at(witnessAt)) // it follows the probe on the same path
	a.awaitNoProblem(t, a.name)
}

// named reports whether the subject's name has an address in the subnet of its request.
func (a *attempt) named(t *testing.T) bool {
	return slices.ContainsFunc(a.report(t).DNS.Entries, func(e reportedName) bool {
		return e.Tombstone == 0 && e.Hostname == a.name+".weave.local." && netip.MustParsePrefix(a.subnet()).Contains(netip.MustParseAddr(e.Address))
	})
}

func (a *attempt) awaitName(t *testing.T) {
	t.Helper()
	eventually(t, settle, func() error {
		if !a.named(t) {
			return fmt.Errorf("%s is not registered", a.name)
		}
		return nil
	})
}

// checkReason checks that the request has failed, and that the user learns why.
func (a *attempt) checkReason(t *testing.T, o obstacle, r lab.Result) {
	t.Helper()
	why := regexp.MustCompile(o.why)
	if a.late&o.is == 0 {
		t.Logf("exit code %d: %.500s", r.RC, r.Stdout+r.Stderr)
		if r.RC == 0 || r.Err != nil || !why.MatchString(r.Stdout+r.Stderr) {
			t.Fatalf("want a failure that says %q; the command's own error is %v", why, r.Err)
		}
		return
	}
	good(t, r)
	eventually(t, settle, func() error {
		if text := a.problemsWith(t, a.name); !why.MatchString(text) {
			return fmt.Errorf("want a problem of %s that says %q, got %q", a.name, why, text)
		}
		return nil
	})
}

// checkUnknown checks that the subject has no names, and that the policy treats it as an unknown container.
func (a *attempt) checkUnknown(t *testing.T) {
	t.Helper()
	if a.named(t) {
		t.Errorf("%s is registered", a.name)
	}
	if r := a.weave("policy", "test", a.addresses[0], "witness", strconv.Itoa(deniedPort)); r.RC != 2 || !strings.Contains(r.Stderr, "does not know all names") {
		t.Errorf("want a denial, and a warning of an unknown container: %v", r)
	}
}

// checkEarlier checks that the address which the subject had before still works.
func (a *attempt) checkEarlier(t *testing.T) {
	t.Helper()
	if a.again {
		a.connects(t, neighbourAddress)
	}
}

// checkReleased checks that the other host can have the subject's addresses and service.
func (a *attempt) checkReleased(t *testing.T) {
	t.Helper()
	eventually(t, time.Minute, func() error { // a release that was made on a full disk travels with the next digest, within 45 s
		leave, err := a.onPeer(t, a.name, nil, a.addresses...)
		if err != nil {
			return fmt.Errorf("after the failure, the other host cannot take its place: %w", err)
		}
		leave()
		return nil
	})
}

// connects waits until the subject reaches the allowed port of an address.
func (a *attempt) connects(t *testing.T, to string) {
	t.Helper()
	if a.dials {
		succeeds(t, a.weave, "dial", to, strconv.Itoa(allowedPort))
		return
	}
	eventually(t, settle, func() error { return a.inside.AskTCP(fmt.Sprint(to, ":", allowedPort), []byte("hello"), time.Second) })
}

// countDenied counts what reaches the witness's denied port, until the test ends.
func (s *stage) countDenied(t *testing.T) {
	at := fmt.Sprint(s.at(witnessAt), ":", deniedPort)
	tcp := listens(t, s.witness, at)
	var udp net.PacketConn
	must(t, s.witness.Do(func() (err error) {
		udp, err = net.ListenPacket("udp", at)
		return err
	}))
	t.Cleanup(func() { udp.Close() })
	go func() {
		for {
			conn, err := tcp.Accept()
			if err != nil {
				return
			}
			s.passed.Add(1)
			conn.Close()
		}
	}()
	go func() {
		for {
			if _, _, err := udp.ReadFrom(make([]byte, 1)); err != nil {
				return
			}
			s.passed.Add(1)
		}
	}()
}

// probe sends to the denied port from each address that the subject has in the witness's subnet. Errors are expected.
func (a *attempt) probe() {
	switch {
	case a.inside != nil:
		_ = a.inside.Do(a.sendDenied)
	case a.dials && !a.blocked: // without an address there, dial would take one
		a.as("timeout", "1", a.bin, "dial", a.at(witnessAt), strconv.Itoa(deniedPort))
	}
}

// sendDenied is probe for the thread's namespace.
func (a *attempt) sendDenied() error {
	to := &net.UDPAddr{IP: net.ParseIP(a.at(witnessAt)), Port: deniedPort}
	all, err := net.InterfaceAddrs()
	for _, address := range all {
		from := address.(*net.IPNet)
		if !from.Contains(to.IP) {
			continue
		}
		if conn, err := net.DialUDP("udp", &net.UDPAddr{IP: from.IP}, to); err == nil {
			_, _ = conn.Write([]byte("x"))
			conn.Close()
		}
	}
	return err
}

// keepProbing probes until stop is called, to catch an interface that exists only between a step and its undo.
func (a *attempt) keepProbing() (stop func()) {
	if a.inside == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var prober sync.WaitGroup
	prober.Go(func() {
		_ = a.inside.Do(func() error {
			for began := time.Now(); ctx.Err() == nil; {
				_ = a.sendDenied()
				select {
				case <-ctx.Done():
				case <-time.After(max(2*time.Millisecond, time.Since(began)/20)):
				}
			}
			return nil
		})
	})
	return func() {
		cancel()
		prober.Wait()
	}
}

// get reads from the daemon's API, which costs less than a command.
func (s *stage) get(t *testing.T, route, accept string) []byte {
	t.Helper()
	text, err := askDaemon(s.socket(), http.MethodGet, route, accept, nil)
	must(t, err)
	return text
}

// stageReport holds the fields of a host's report that the checks read.
type stageReport struct {
	Router struct{ Name string }
	IPAM   struct {
		ActiveIPs                       int
		PendingAllocates, PendingClaims []any
	}
	DNS        struct{ Entries []reportedName }
	Containers int
	Policy     *struct{}
	Problems   []struct{ Text string }
}

type reportedName struct {
	Hostname, Origin, Address string
	Tombstone                 int64
}

func (s *stage) report(t *testing.T) (r stageReport) {
	t.Helper()
	must(t, json.Unmarshal(s.get(t, "/report", "application/json"), &r))
	return r
}

// problemsWith returns those of the host's problems that contain a text.
func (s *stage) problemsWith(t *testing.T, text string) (all string) {
	t.Helper()
	for _, p := range s.report(t).Problems {
		if strings.Contains(p.Text, text) {
			all += p.Text + "\n"
		}
	}
	return all
}

func (s *stage) awaitNoProblem(t *testing.T, text string) {
	t.Helper()
	eventually(t, settle, func() error {
		if all := s.problemsWith(t, text); all != "" {
			return fmt.Errorf("a problem stays: %s", all)
		}
		return nil
	})
}

var groupSizes = regexp.MustCompile(`(?m)^group +\w+ +\d+`)

// holdings lists all that a request can leave behind on the host, and in a namespace unless that is nil.
func (s *stage) holdings(t *testing.T, inside *lab.NS) []string {
	t.Helper()
	r := s.report(t)
	all := []string{
		fmt.Sprint("containers: ", r.Containers),
		fmt.Sprint("allocated addresses: ", r.IPAM.ActiveIPs),
		fmt.Sprint("requests for addresses: ", r.IPAM.PendingAllocates, r.IPAM.PendingClaims),
	}
	if r.Policy != nil {
		// The report's numbers may be some seconds old.
		status := string(s.get(t, "/policy/status", ""))
		groups := groupSizes.FindAllString(status, -1)
		if len(groups) != 2 {
			t.Fatalf("want the sizes of two groups in:\n%s", status)
		}
		all = append(all, "in the policy: "+strings.Join(strings.Fields(strings.Join(groups, ", ")), " "))
	}
	for _, e := range r.DNS.Entries {
		if e.Tombstone == 0 && e.Origin == r.Router.Name {
			all = append(all, fmt.Sprintf("name: %.30s %s", e.Hostname, e.Address))
		}
	}
	for line := range strings.Lines(string(s.get(t, "/ps", ""))) {
		all = append(all, "ps: "+strings.TrimSpace(line))
	}
	for _, line := range interfacesIn(t, s.host.NS) {
		if strings.HasPrefix(line, "vethwe") || strings.HasPrefix(line, "weave") { // the others are the engine's
			all = append(all, "on the host: "+line)
		}
	}
	if inside != nil {
		all = append(all, interfacesIn(t, inside)...)
	}
	return all
}

// interfacesIn lists a namespace's interfaces, and their addresses but for the link-local ones.
func interfacesIn(t *testing.T, n *lab.NS) (all []string) {
	t.Helper()
	must(t, n.Do(func() error {
		links, err := net.Interfaces()
		for _, l := range links {
			all = append(all, l.Name)
			addresses, _ := l.Addrs() // it may be gone by now
			for _, a := range addresses {
				if a.(*net.IPNet).IP.IsGlobalUnicast() {
					all = append(all, l.Name+" "+a.String())
				}
			}
		}
		return err
	}))
	return all
}

// awaitHoldings waits until the holdings are as they were.
func (s *stage) awaitHoldings(t *testing.T, when string, inside *lab.NS, was []string) {
	t.Helper()
	only := func(in, other []string) string {
		return strings.Join(slices.DeleteFunc(slices.Clone(in), func(line string) bool { return slices.Contains(other, line) }), "; ")
	}
	err := lab.Eventually(soon, func() error {
		now := s.holdings(t, inside)
		if only(now, was)+only(was, now) != "" {
			return fmt.Errorf("%s\nleft: %.600s\nlost: %.600s", when, only(now, was), only(was, now))
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}
