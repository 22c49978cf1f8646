package peer

import (
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"weave.example/weave/peer/wire"
)

const (
	// DefaultPort is the default TCP and UDP port of a peer.
	DefaultPort = 6783
	// The mean wait after a failure grows from retryStart to retrySoon, so that a host is back within half a minute after any outage. Where
	// many addresses fail, it grows to retryEach for each of them, up to retryMax. That bounds the rate of futile dials. After an outage one
	// dial that succeeds is enough, because the peers that it makes reachable are dialled at once.
	retryStart = 2 * time.Second
	retrySoon  = 12 * time.Second
	retryEach  = 2 * time.Second
	retryMax   = 6 * time.Minute
	// A peer that shuts down, or whose connection ends after steadyAge, is probably restarting, and traffic waits for it. For restartingFor
	// the wait is retryRestarting plus a tenth of the time since, and failures do not count.
	steadyAge       = 5 * time.Second
	restartingFor   = 2 * time.Second
	retryRestarting = 10 * time.Millisecond
	// knownTries is the number of failures after which an address is dropped from the address book.
	knownTries = 3
	maxBook    = 256
	// refusedMax caps the mean back-off for a target that refuses our password. The target is up, and an operator is likely to correct one
	// of the passwords soon.
	refusedMax = 3 * time.Second
)

// attemptState is the state of an attempt.
//
//	waiting ──Dial──► dialling ──ConnUp──► connected
//	   ▲                 │ DialFailed          │ connection ends
//	   └─────────────────┴─────────────────────┘
type attemptState uint8

const (
	attemptWaiting attemptState = iota
	attemptDialling
	attemptConnected
)

// attempt is the dialling state of one address, "host:port".
type attempt struct {
	state    attemptState
	conn     ConnID         // while connected
	peer     Name           // the peer that this address last led to
	remote   netip.AddrPort // of the last connection
	backoff  time.Duration  // mean wait after the next failure
	began    time.Time      // of the last dial
	answered bool           // the last dial has had a TCP connection
	next     time.Time      // not dialled before
	rare     time.Time      // replaces next while the address is unlikely
	never    bool           // not dialled again unless the operator asks
	reason   string         // of the last failure; "" = none yet
	cause    Cause          // of the last failure
	needless bool           // the last failure was a connection to ourselves, or one closed as unneeded
	fails    int            // failures since the last connection
	surplus  bool           // the connection was closed as unneeded; not redialled while the peer is reachable
	ended    time.Time      // when the connection to a restarting peer ended; zero once the address has answered
	// Each reviewAttempts sets the following fields, which say why the address is dialled.
	wanted   bool
	to       Name     // the peer expected at this address; zero if unknown
	explicit bool     // the address is a target
	portless bool     // the target was given without a port
	present  bool     // the peer at this address is reachable through others
	unlikely bool     // the peer is present, and only its record names this address
	polite   bool     // the peer dials too, and may do so first
	home     bool     // the peer is connected, but outside the trusted subnets; see wantHomes
	only     [32]byte // the key of the lost peer for which alone the address is dialled
	// If our port is not DefaultPort, a target without a port has two attempts, one at each port. sibling is the address of the other one,
	// and second marks the one at DefaultPort.
	sibling string
	second  bool
}

// due returns when the address may be dialled.
func (a *attempt) due() time.Time {
	if a.unlikely && a.fails >= maxFailures && !a.next.IsZero() {
		return later(a.next, a.rare)
	}
	return a.next
}

// dialler decides which addresses to dial and when.
type dialler struct {
	port     uint16   // for targets without a port
	targets  []string // as typed
	attempts map[string]*attempt
	known    map[string]int // failure counts of addresses restored from the address book
	book     []string       // the address book: where peers were connected, newest last
	reached  []string       // the address book of earlier runs
	// forgotten peers are dialled only while they are reachable through other peers.
	forgotten map[Name]bool
	dropped   map[string]bool // addresses of forgotten targets, until they lead to a peer again
	lost      []lostPeer      // oldest first
	// How many targets and other addresses are being dialled or wait for it. Others do not slow the targets down.
	openTargets, openOthers int
	lag                     lag // how long new connections take to join
	dirty                   bool
	next                    time.Time // when the next attempt is due
}

func newDialler(cfg Config) dialler {
	port := cfg.Port
	if cfg.PortFound {
		port = DefaultPort
	}
	k := dialler{
		port: port, attempts: make(map[string]*attempt), known: make(map[string]int), dirty: true,
		reached: cfg.Reached, forgotten: make(map[Name]bool), dropped: make(map[string]bool), lag: lag{hold: lagHold},
	}
	for _, a := range cfg.KnownAddresses {
		if addr, err := ParseTarget(a, cfg.Port); err == nil && len(k.book) < maxBook && !slices.Contains(k.book, addr) {
			k.book = append(k.book, addr)
			k.known[addr] = 0
		}
	}
	return k
}

// ParseTarget completes a target, host[:port], to "host:port". An IPv6 address needs brackets only if a port follows.
func ParseTarget(s string, defaultPort uint16) (string, error) {
	bad := fmt.Errorf("invalid peer name %q, should be host[:port]", s)
	if s == "" || len(s) > maxAddressLen || strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r == 0x7f }) {
		return "", bad
	}
	port := strconv.Itoa(int(defaultPort))
	if a, err := netip.ParseAddr(unbracket(s)); err == nil {
		return net.JoinHostPort(a.String(), port), nil
	}
	if !strings.Contains(s, ":") {
		return net.JoinHostPort(s, port), nil
	}
	host, p, err := net.SplitHostPort(s)
	if err != nil || host == "" {
		return "", bad
	}
	if n, err := strconv.ParseUint(p, 10, 16); err != nil || n == 0 {
		return "", bad
	}
	return net.JoinHostPort(host, p), nil
}

func hasPort(target string) bool {
	_, err := netip.ParseAddr(unbracket(target))
	return err != nil && strings.Contains(target, ":")
}

func unbracket(s string) string {
	if strings.HasPrefix(s, "[") && strings.HasSuffix(s, "]") {
		return s[1 : len(s)-1]
	}
	return s
}

func (k *dialler) touch() { k.dirty = true }

func (k *dialler) dueAt(now time.Time) time.Time {
	if k.dirty {
		return now
	}
	return k.next
}

func (m *Mesh) addTargets(in Connect) {
	k := &m.dialler
	var targets []string
	if !in.Replace {
		targets = slices.Clone(k.targets)
	}
	if len(in.Targets) == 0 {
		k.retry(func(a *attempt) bool { return a.explicit && a.fails > 0 && !a.cause.Refused() })
	}
	for _, t := range in.Targets {
		if _, err := ParseTarget(t, k.port); err != nil {
			m.event(LevelWarn, err.Error())
			continue
		}
		if !slices.Contains(targets, t) {
			targets = append(targets, t)
		}
		if len(k.forgotten) > 0 && !slices.Contains(k.targets, t) {
			for _, n := range m.peersAt(t) {
				delete(k.forgotten, n)
			}
		}
		for _, addr := range k.addressesOf(t) {
			delete(k.dropped, addr)
			if a := k.attempts[addr]; a != nil {
				a.never, a.surplus, a.backoff, a.next = false, false, retryStart, time.Time{}
				delete(k.forgotten, a.peer)
			}
		}
	}
	m.setTargets(targets)
}

// setTargets replaces the list of targets. Published views share the old one.
func (m *Mesh) setTargets(targets []string) {
	if !slices.Equal(targets, m.dialler.targets) {
		m.save(keyTargets, joinLines(targets))
	}
	m.dialler.targets = targets
	m.dialler.touch()
	m.stale = true
}

func (m *Mesh) dialFailed(in DialFailed) {
	a := m.dialler.attempts[in.Address]
	if a == nil || a.state != attemptDialling {
		return
	}
	if in.Cause.Refused() && !a.cause.Refused() {
		m.event(LevelWarn, "our password is refused", Attr{"by", in.Address}, Attr{"reason", in.Reason})
	}
	if a.cause = in.Cause; a.cause.Refused() {
		a.ended = time.Time{}
		m.dialler.dropLost(in.Address)
	}
	m.dialler.failed(m, in.Address, a, in.Reason)
	m.dialler.trySecond(a, m.now)
	if a.fails == maxFailures && m.overlay.sparse && !a.to.IsZero() {
		m.topo.touch(m.now, recomputeInterval) // choose an additional peer
	}
}

// retry resets the back-off of the attempts for which match returns true.
func (k *dialler) retry(match func(*attempt) bool) {
	for _, a := range k.attempts {
		if match(a) {
			a.backoff, a.next = retryStart, time.Time{}
		}
	}
	k.touch()
}

// failed records a failure and schedules the next try.
func (k *dialler) failed(m *Mesh, address string, a *attempt, reason string) {
	a.state, a.conn, a.reason, a.needless = attemptWaiting, 0, reason, false
	k.touch()
	m.stale = true
	if since := m.now.Sub(a.ended); since < restartingFor {
		a.next = m.now.Add(retryRestarting + since/10)
		return
	}
	a.fails++
	wait := min(a.backoff, k.longestWait(a))
	if a.cause.Refused() && a.explicit {
		wait = min(wait, refusedMax)
	}
	jitter := 0.5 + m.rng.Float64()
	a.next = m.now.Add(time.Duration(float64(wait) * jitter))
	a.rare = m.now.Add(time.Duration(float64(retryMax) * jitter))
	a.backoff = wait * 3 / 2
	if fails, ok := k.known[address]; ok {
		k.known[address] = fails + 1
		if fails+1 >= knownTries {
			k.dropFromBook(address)
			m.save(keyAddresses, joinLines(k.book))
		}
	}
}

// longestWait returns the limit of an attempt's mean wait.
func (k *dialler) longestWait(a *attempt) time.Duration {
	open := k.openOthers
	if a.explicit {
		open = k.openTargets
	}
	return min(max(retrySoon, time.Duration(open)*retryEach), retryMax)
}

// up records that a dial produced a connection.
func (k *dialler) up(c *conn) {
	if a := k.attempts[c.dialled]; a != nil && c.dialled != "" {
		a.state, a.conn, a.fails, a.surplus, a.cause = attemptConnected, c.id, 0, false, ""
		a.ended = time.Time{}
		a.remote = c.remote
		a.answered = true
	}
	k.touch()
}

// notePeer records which peer a dialled address led to.
func (k *dialler) notePeer(c *conn, n Name) {
	if a := k.attempts[c.dialled]; a != nil {
		a.peer = n
	}
	k.touch()
}

// never stops dialling the address of c.
func (k *dialler) never(c *conn) {
	if a := k.attempts[c.dialled]; a != nil {
		a.never = true
		delete(k.known, c.dialled)
	}
}

// down records the end of a connection and schedules the next dial.
func (k *dialler) down(m *Mesh, c *conn, reason string, lasted time.Duration) {
	k.touch()
	stopped := reason == wire.ShuttingDown
	switch {
	case c.joined && !stopped && !c.usage.surplus:
		k.noteLost(c, m.now)
	case !c.heardAt.IsZero(): // the host has answered, and does not want the connection
		k.dropLost(c.dialled)
	}
	a := k.attempts[c.dialled]
	if a == nil || a.conn != c.id || a.state != attemptConnected {
		return
	}
	if c.joined && !c.usage.surplus && (stopped || lasted >= steadyAge) {
		a.ended = m.now
	}
	k.failed(m, c.dialled, a, reason)
	a.needless = c.ourself || c.usage.surplus
	if a.surplus = c.usage.surplus; a.surplus || c.joined && stopped || lasted > lastingAge {
		a.backoff = retryStart
	}
}

// remember adds the address of a joined peer to the address book, which is saved for the next start.
func (k *dialler) remember(m *Mesh, c *conn) {
	addr := c.bookAddress()
	delete(k.known, addr)
	if addr == "" || slices.Contains(k.book, addr) {
		return
	}
	k.book = append(k.book, addr)
	k.book = k.book[max(len(k.book)-maxBook, 0):]
	m.save(keyAddresses, joinLines(k.book))
}

// bookAddress returns the address at which a joined, lasting peer can be dialled, or "".
func (c *conn) bookAddress() string {
	switch port := c.record.Record.Port; {
	case c.record.Record.transient():
	case c.dialled != "":
		return c.dialled
	case port != 0:
		return netip.AddrPortFrom(c.remote.Addr(), port).String()
	}
	return ""
}

func (k *dialler) sortedAddresses() []string { return slices.Sorted(maps.Keys(k.attempts)) }
