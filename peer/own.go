package peer

import (
	"math"
	"net/netip"
	"slices"
	"strconv"
	"time"
)

const (
	// ownInterval is the time between two versions of our record while it keeps changing; see debounce.
	ownInterval = 100 * time.Millisecond
	// Every crowd links add one ownInterval to the delay for new links, up to ownIntervalMax. While a large mesh forms, each peer gains
	// links constantly and every version goes to every other peer. Lost links get no extra delay.
	crowd          = 8
	ownIntervalMax = time.Second
	gainedPerPeer  = time.Millisecond // extra delay in a sparse network
	gainedMax      = 3 * time.Second
	// In a sparse network the first change waits too, because another usually follows: a connection is made, then its data path answers.
	ownIntervalSparse = 250 * time.Millisecond
	// A change of round-trip times alone is published after rttInterval, plus rttPerPeer for each reachable peer.
	rttInterval    = 10 * time.Second
	rttPerPeer     = 50 * time.Millisecond
	rttIntervalMax = 2 * time.Minute
	// versionBlock is how many versions are reserved on disk at a time, so that not every link change costs a write.
	versionBlock = 1024
	// Two processes with the same key would outbid each other's versions forever, so the delay doubles with each further bid.
	contestStart = time.Second
	contestMax   = time.Minute
)

// ownRecord holds our record and schedules the signing of the next version.
type ownRecord struct {
	debounce  // of publishOwn
	signed    Signed
	version   uint64    // of signed
	reserved  uint64    // the highest version reserved on disk
	floor     uint64    // a version seen in the network that we must exceed
	contestAt time.Time // no outbidding before this
	contest   time.Duration
	started   time.Time
	rivalry   rivalry
	original  *Signed // the peer whose clone we are; nil if we are not a clone
}

// ownLost, ownGained and ownRTTChanged schedule a new version of our record, with increasing delays: for a lost link, for any other change,
// and for a changed round-trip time.
func (m *Mesh) ownLost() {
	wait := ownInterval
	if m.overlay.sparse {
		wait = ownIntervalSparse
	}
	m.own.touch(m.now, wait)
}

func (m *Mesh) ownGained() {
	wait := min(time.Duration(1+len(m.conns.byPeer)/crowd)*ownInterval, ownIntervalMax)
	if m.overlay.sparse {
		wait = min(ownIntervalMax+time.Duration(m.topo.crdt.reached)*gainedPerPeer, gainedMax)
	}
	m.own.touch(m.now, wait)
}

func (m *Mesh) ownRTTChanged() {
	m.own.touch(m.now, min(rttInterval+time.Duration(m.topo.crdt.reached)*rttPerPeer, rttIntervalMax))
}

func (o *ownRecord) dueAt() time.Time {
	at := o.changeDue()
	if !at.IsZero() && o.delay() > ownIntervalSparse {
		at = later(at, o.changedAt.Add(ownIntervalSparse))
	}
	if o.floor >= o.version && o.floor > 0 {
		at = earlier(at, o.contestAt)
	}
	return at
}

// outbid schedules a version above one of our record that was seen in the network. That record comes from an earlier incarnation whose
// state was lost, or from another process with our key.
func (o *ownRecord) outbid(now time.Time, version uint64) {
	if version <= o.floor {
		return
	}
	o.floor = version
	if o.contestAt.IsZero() || now.After(o.contestAt.Add(contestMax)) {
		o.contest = contestStart
		o.contestAt = now
		return
	}
	o.contestAt = later(o.contestAt, now.Add(o.contest))
	o.contest = min(o.contest*2, contestMax)
}

// publishOwn signs and gossips a new version of our record, if the record changed or must outbid another.
func (m *Mesh) publishOwn() {
	o := &m.own
	o.changedAt = time.Time{}
	if o.started.IsZero() {
		o.started = m.now
	}
	r := m.buildRecord()
	beaten := o.floor >= o.version && o.floor > 0 && !m.now.Before(o.contestAt)
	if o.signed.bytes != nil && !beaten && sameRecord(&r, &o.signed.Record) {
		return
	}
	next := o.version
	if beaten {
		next = o.floor
	}
	if next == math.MaxUint64 {
		return // the versions of our key are exhausted
	}
	o.version = next + 1
	if o.version > o.reserved {
		o.reserved = o.version + min(versionBlock, math.MaxUint64-o.version)
		m.save(keyVersion, strconv.AppendUint(nil, o.reserved, 10))
	}
	r.Version = o.version
	o.done(m.now, !m.overlay.sparse)
	held := m.topo.crdt.get(m.cfg.Name)
	o.signed = m.cfg.Identity.SignRecord(r)
	if own := o.signed; m.topo.crdt.put(&own) {
		m.gossip.spread(m, &own, 0)
	}
	if m.topo.touchFor(m.now, held, &o.signed) {
		m.stale = true
	}
}

func (m *Mesh) buildRecord() Record {
	r := Record{
		Name: m.cfg.Name, Nickname: m.cfg.Nickname, Key: m.cfg.Identity.PublicKey(), Incarnation: m.cfg.Incarnation,
		Addresses: m.cfg.Addresses, Capabilities: m.cfg.Capabilities.announced(), Port: m.cfg.Port,
		Secrets: m.cfg.Secrets, MTU: m.cfg.MTU, TunnelKey: m.cfg.TunnelKey, Ephemeral: m.cfg.Ephemeral,
		Tenure: Tenure{Settled: unixTime(m.cfg.Settled), Started: unixTime(m.own.started), Rival: m.own.rivalry.incarnation},
	}
	names := sortedNames(m.conns.byPeer)
	links := make([]Link, 0, RoundCapacity(len(names)))
	for _, n := range names {
		if len(links) == maxLinks {
			m.counters.LinksOmitted++
			break
		}
		c := m.conns.byPeer[n]
		p := m.conns.path(n)
		links = append(links, Link{
			Peer: n, Outbound: c.dialled != "", Established: p.Up, RTT: p.RTT, Address: c.remote.String(),
			Observed: m.observed(n, p), Stream: p.Stream, Trusted: m.trusts(c),
		})
	}
	r.Links = MakeLinks(links...)
	return r
}

// trusts reports whether a neighbour is in a trusted subnet, so that data may go to it unencrypted.
func (m *Mesh) trusts(c *conn) bool { return m.trustsAddress(c.remote.Addr()) }

func (m *Mesh) trustsAddress(a netip.Addr) bool {
	return slices.ContainsFunc(m.cfg.TrustedSubnets, func(p netip.Prefix) bool { return p.Contains(a) })
}

// trustedBy reports whether the peer with record r trusts us.
func (m *Mesh) trustedBy(r *Record) bool {
	return slices.ContainsFunc(r.Links.rows, func(l linkRow) bool { return l.peer == m.cfg.Name && l.is(linkTrusted) })
}

// lists reports whether the record r has a link with us. Only then does it say whether its peer trusts us.
func (m *Mesh) lists(r *Record) bool {
	return slices.ContainsFunc(r.Links.rows, func(l linkRow) bool { return l.peer == m.cfg.Name })
}

// observed returns the address at which we reach a peer, unless the peer's record lists it. Other peers may be able to use the same address
// through its NAT.
func (m *Mesh) observed(n Name, p path) string {
	s := m.topo.crdt.get(n)
	if !p.Up || !p.Address.IsValid() || s == nil {
		return ""
	}
	at := p.Address.String()
	if slices.Contains(s.Record.Addresses, at) {
		return ""
	}
	return at
}

// ownAddresses returns the valid addresses, as many as a record may hold.
func ownAddresses(all []string) []string {
	var out []string
	for _, a := range all {
		if ap, err := netip.ParseAddrPort(a); err == nil && len(out) < maxAddresses {
			out = append(out, ap.String())
		}
	}
	return out
}

// sameRecord reports whether two records differ at most in their version.
func sameRecord(a, b *Record) bool { return sameHost(a, b) && a.Links.Equal(b.Links) }

// sameButTimes is like sameRecord but ignores differences between two measured round-trip times.
func sameButTimes(a, b *Record) bool { return sameHost(a, b) && a.Links.equalButTimes(b.Links) }

// sameHost reports whether two records differ at most in their version and links.
func sameHost(a, b *Record) bool {
	return a.Name == b.Name && a.Nickname == b.Nickname && a.Key == b.Key && a.Incarnation == b.Incarnation &&
		a.Capabilities == b.Capabilities && a.Port == b.Port && a.MTU == b.MTU && a.TunnelKey == b.TunnelKey && a.Tenure == b.Tenure &&
		slices.Equal(a.Addresses, b.Addresses) && slices.Equal(a.Secrets, b.Secrets) && a.Ephemeral == b.Ephemeral
}

// unixTime returns t as a record stores it: in seconds, and 0 for the zero time.
func unixTime(t time.Time) uint64 {
	if t.IsZero() {
		return 0
	}
	return uint64(max(t.Unix(), 1))
}
