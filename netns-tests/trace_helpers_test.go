package netnstests

import (
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"weave.example/weave/netns-tests/lab"
)

// traceReport is the output of `weave trace --json`.
type traceReport struct {
	Steps []struct {
		Step, Basis, Text string
		Failed            bool
	}
	Verdict struct {
		Arrives, Confirmed                bool
		Cause, Text, Remedy, Disagreement string
		PolicyLines                       []string
	}
	text string
}

// traceEnd is an end of a trace. It echoes TCP on the ports 80 and 81, and UDP on port 90.
type traceEnd struct {
	*lab.NS
	gate          *gate
	name, ip, ip6 string
	target        string // for `weave attach`
	stop          func() error
}

var traceEnds struct {
	sync.Mutex // one goroutine at a time may change a lab
	count      int
}

// newTraceContainer starts a container, which ends with the test.
func newTraceContainer(t *testing.T, g *gate) *traceEnd {
	t.Helper()
	traceEnds.Lock()
	defer traceEnds.Unlock()
	traceEnds.count++
	e := &traceEnd{gate: g, name: fmt.Sprint("end", traceEnds.count)}
	if g.user != nil {
		b, err := g.user.NewBox()
		must(t, err)
		e.NS, e.target, e.stop = b.NS, strconv.Itoa(b.PID), b.Close
	} else {
		c, err := g.NewContainer()
		must(t, err)
		e.NS, e.target, e.stop = c.NS, c.Name, c.Close
	}
	t.Cleanup(func() { must(t, e.stop()) })
	return e
}

// newTraceEnd attaches a new container.
func newTraceEnd(t *testing.T, g *gate) *traceEnd {
	t.Helper()
	e := newTraceContainer(t, g)
	out := g.does(t, "attach", "--name", e.name, e.target)
	e.ip, _, _ = strings.Cut(strings.TrimSpace(out), "/")
	e.ip6 = v6Of(t, &lab.Container{NS: e.NS}, e.ip)
	return e
}

// serve starts the echoes, and returns a function that stops them.
func (e *traceEnd) serve(t *testing.T) (stop func()) {
	t.Helper()
	tcp80, err80 := e.EchoTCP(":80")
	tcp81, err81 := e.EchoTCP(":81")
	udp, err := e.EchoUDP(":90")
	must(t, err80, err81, err)
	stop = func() { tcp80.Close(); tcp81.Close(); udp.Close() }
	t.Cleanup(stop)
	return stop
}

// tracePair is a connection that a test breaks and traces.
type tracePair struct {
	*testing.T
	from, to      *traceEnd
	asked, ip     string // the destination as it is traced, and as it is dialled
	port          string
	typed         *gate // runs the command
	stopListening func()
}

// sh runs a script in a namespace. $FROM and $TO are the addresses of the pair.
func (p *tracePair) sh(n *lab.NS, script string) {
	p.Helper()
	from := p.from.ip
	if strings.Contains(p.ip, ":") {
		from = p.from.ip6
	}
	good(p.T, n.Run(p.Context(), []string{"FROM=" + from, "TO=" + p.ip}, "", "sh", "-ec", script))
}

// filter adds an nftables rule to a namespace, in a table of the pair's own.
func (p *tracePair) filter(n *lab.NS, family, hook, rule string) {
	p.Helper()
	p.sh(n, fmt.Sprintf(`nft "table %s %s { chain c { type filter hook %s priority -10; %s; }; }"`, family, p.from.name, hook, rule))
}

// connect makes the connection without weave's help. It exchanges enough data to need large packets.
func (p *tracePair) connect(limit time.Duration) error {
	switch port, isUDP := strings.CutPrefix(p.port, "udp/"); {
	case port == "icmp":
		_, err := p.from.Ping(p.ip, 1200, limit)
		return err
	case isUDP:
		return p.from.AskUDP(net.JoinHostPort(p.ip, port), make([]byte, 1200), limit)
	}
	return p.from.AskTCP(net.JoinHostPort(p.ip, p.port), make([]byte, 8000), limit)
}

func (p *tracePair) works() {
	p.Helper()
	eventually(p.T, settle, func() error { return p.connect(time.Second) })
}

// typeOn chooses the host that runs the command, and waits until it knows the names of both ends.
func (p *tracePair) typeOn(g *gate) {
	p.Helper()
	p.typed = g
	for _, e := range []*traceEnd{p.from, p.to} {
		eventually(p.T, soon, func() error { return g.knows(e.name, e.ip) })
	}
}

// knows returns an error unless the host has an address for a name.
func (g *gate) knows(name, ip string) error {
	if r := g.weave("dns-lookup", name); !slices.Contains(strings.Fields(r.Stdout), ip) {
		return fmt.Errorf("host%d does not know %s as %s: %v", g.Index, name, ip, r)
	}
	return nil
}

// traces checks the cause and some texts in the output of `weave trace` with the words of line.
func traces(t *testing.T, weave func(...string) lab.Result, line, cause string, texts ...string) {
	t.Helper()
	r, code := weave(words("trace %s", line)...), 0
	if cause != "none" {
		code, texts = 2, append(texts, "["+cause+"]")
	}
	t.Logf("trace %s in %v\n%s%s", line, r.Took.Round(time.Millisecond), r.Stdout, r.Stderr)
	if r.RC != code || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(r.Stdout, text) }) {
		t.Errorf("trace %s exits with %d, want %d and %q", line, r.RC, code, texts)
	}
}

// trace runs `weave trace`, and checks the form of its output.
func (p *tracePair) trace() (report traceReport) {
	p.Helper()
	r := p.typed.weave("trace", "--json", p.from.name, p.asked, p.port)
	if err := json.Unmarshal([]byte(r.Stdout), &report); err != nil || r.Stderr != "" {
		p.Fatalf("%v: %v", err, r)
	}
	v := report.Verdict
	for _, s := range report.Steps {
		report.text += fmt.Sprintf("%s %s failed=%t: %s\n", s.Step, s.Basis, s.Failed, s.Text)
	}
	report.text += fmt.Sprintf("%+v\n", v)
	if r.RC != map[bool]int{true: 0, false: 2}[v.Arrives] || v.Arrives != (v.Cause == "none") || v.Text == "" || v.Arrives != (v.Remedy == "") {
		p.Errorf("exit code %d with\n%s", r.RC, report.text)
	}
	p.Logf("%s in %v\n%s", r.Args[1:], r.Took.Round(time.Millisecond), report.text)
	return report
}

// expect checks that a trace has a cause, or one of several, and contains some texts, and that a real connection agrees with it.
func (p *tracePair) expect(cause string, texts ...string) traceReport {
	p.Helper()
	if cause == "none" {
		p.works()
	} else if p.connect(500*time.Millisecond) == nil {
		p.Fatal("the real connection works")
	}
	report := p.trace()
	if !slices.Contains(strings.Fields(cause), report.Verdict.Cause) {
		p.Errorf("the cause is %s, want %s", report.Verdict.Cause, cause)
	}
	for _, text := range texts {
		if !strings.Contains(report.text, text) {
			p.Errorf("the trace lacks %q", text)
		}
	}
	return report
}

// newTracePair attaches two containers. The port is 80.
func newTracePair(t *testing.T, from, to *gate) *tracePair {
	t.Helper()
	p := &tracePair{T: t, from: newTraceEnd(t, from), to: newTraceEnd(t, to), port: "80"}
	p.asked, p.ip, p.stopListening = p.to.name, p.to.ip, p.to.serve(t)
	return p
}
