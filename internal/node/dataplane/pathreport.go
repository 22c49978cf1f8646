package dataplane

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/peer"
	"weave.example/weave/peer/session"
	"weave.example/weave/peer/wire"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/encryption"
)

const (
	reportInterval = time.Second     // maximum age of the path reports
	firstAnswers   = 5 * time.Second // a new peer's silence is not reported for this long
)

// TextSlower describes a detour that no fault causes.
const TextSlower = "the direct way is slower"

// TextSilent describes a peer that has answered before.
const TextSilent = "its daemon does not answer"

// PathReports describes the paths to all peers that have a session or are being contacted.
type PathReports map[peer.Name]pathReport

// pathReport is the path to one peer as users see it.
type pathReport struct {
	Kind   peer.CandidateKind // 0 if there is no path
	addr   netip.AddrPort     // of a direct path
	via    peer.Name          // of a relayed path
	rtt    time.Duration
	loss   float64       // 0 to 1
	mtu    int           // largest container packet that is sent unfragmented, in bytes
	Fit    int           // largest suitable MTU for containers; 0 until probing has settled
	suite  session.Suite // cipher of the daemon's packets
	seal   string        // encryption in the kernel: "ipsec", "wireguard" or ""
	Kernel netip.Addr    // the peer's address on the kernel path, while it is on it
	froms  []netip.Addr  // the addresses that it may send from on that path
	why    string        // why no better kind of path is in use, or ""

	blocked string // see api.Path
}

// KernelTraffic adds up the peer's traffic at all its addresses. The two ends may have chosen different IP versions, and the kernel sends
// to the address that it has learnt.
func (r pathReport) KernelTraffic(metered map[netip.Addr]runtime.Traffic) runtime.Traffic {
	sum := metered[r.Kernel]
	for _, a := range r.froms {
		if a != r.Kernel {
			sum.Sent, sum.Received = sum.Sent+metered[a].Sent, sum.Received+metered[a].Received
		}
	}
	return sum
}

// shownPaths holds the reports for the API. The map is updated in place, because a new one every second would be most of an idle daemon's
// allocations.
type shownPaths struct {
	mu   sync.Mutex
	list PathReports
}

// Read returns a copy of the reports, or nil before the first update.
func (s *shownPaths) Read() PathReports {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.list)
}

// show updates the reports.
func (l *SessionLoop) show(now time.Time) {
	l.noteSilent(now)
	s := &l.Reports
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.list == nil {
		s.list = make(PathReports)
	}
	for _, p := range l.Book.peers {
		if !p.shown() {
			continue
		}
		r := p.report(now)
		r.suite = cipherWith(&p.desired)
		l.showFast(p, &r)
		p.showNarrow(&r)
		if best, _ := p.paths.Report(p.paths.Best()); !best.Up && !p.roundTrip.IsZero() && now.Sub(l.lastHeard(p)) > firstAnswers {
			r.why = TextSilent
		}
		if _, ok := peer.CommonSecret(*l.secrets.Load(), p.desired.secrets); !ok {
			r.why = "no password in common"
		}
		s.list[p.Name] = r
	}
	maps.DeleteFunc(s.list, func(n peer.Name, _ pathReport) bool {
		r := l.Book.names[n]
		return r == nil || !l.Book.peers[r.Key].shown()
	})
}

// shown reports whether the peer has an entry in the reports.
func (p *peerState) shown() bool {
	return p.gone.IsZero() && (!p.desired.distant || !p.paths.Best().IsZero())
}

// showFast adds to a report that the peer is on the kernel path, or why it is not.
func (l *SessionLoop) showFast(p *peerState, r *pathReport) {
	if r.Kind == 0 {
		return
	}
	on, why := l.Fast.carries(p.Name)
	r.blocked = l.Fast.blocked(p.Name)
	switch r.blocked {
	case api.BlockedIPsec:
		why += "; they travel in ESP, IP protocol 50"
	case api.BlockedWireGuard:
		why += fmt.Sprintf("; they travel in WireGuard, UDP %d", l.Fast.Port+2)
	}
	if at := p.Path.Load(); r.Fit != 0 && at != nil && l.Fast.Core != nil {
		r.Fit = min(r.Fit, l.Fast.Encryption.Fit(l.Fast.Core.At(p.Name), at.MTU, at.V6))
	}
	switch {
	case on:
		r.why, r.seal = "", l.Fast.Encryption.Kind(l.Fast.Core.At(p.Name))
		r.mtu, r.Kernel, r.froms = l.Fast.Host.MTU(), l.Fast.Core.At(p.Name), l.Fast.Core.Froms(p.Name)
	case r.Kind == peer.CandidateDirect && r.why == "" && why != "":
		r.why = "no " + OverlayFast + ": " + why
	}
}

// blocked returns the value of api.Path.Blocked for a peer.
func (f *Fastdp) blocked(n peer.Name) string {
	if !f.active() {
		return ""
	}
	trial := f.Core.Trial(n)
	switch {
	case trial.Untried:
		return api.BlockedUntried
	case !trial.Blocked.IsValid():
		return ""
	case encryption.IsTunnel(trial.Blocked):
		return api.BlockedWireGuard
	case trial.Encrypted:
		return api.BlockedIPsec
	}
	return api.BlockedVXLAN
}

func (p *peerState) report(now time.Time) pathReport {
	at := p.Path.Load()
	if at == nil {
		return pathReport{why: p.whyIndirect(now)}
	}
	r, _ := p.paths.Report(at.Candidate)
	out := pathReport{Kind: at.Candidate.Kind, addr: at.Candidate.Addr, rtt: r.RTT, loss: r.Loss, mtu: at.Limit - wire.FrameOverhead}
	if m := p.paths.MTU(at.Candidate); m != nil && m.Settled() {
		out.Fit = p.fit(at)
	}
	if at.Via != nil {
		out.via = at.Via.Name
	}
	if at.Candidate.Kind != peer.CandidateDirect {
		out.why = p.whyIndirect(now)
	}
	return out
}

// fit returns the largest packet that passes a peer's path unfragmented. If a direct IPv6 path works too, the packet must also fit there:
// the faster IP version changes all the time, and the containers' MTU must not.
func (p *peerState) fit(at *datapath.Path) int {
	limit := at.Limit
	for i := range p.paths.Len() {
		w := p.paths.At(i)
		if r, _ := p.paths.Report(w); r.Up && w.Kind == peer.CandidateDirect && w.Addr.Addr().Is6() && at.Candidate.Kind == peer.CandidateDirect {
			limit = min(limit, at.MTU-datapath.OverheadIPv6)
		}
	}
	return limit - wire.FrameOverhead
}

// Show converts the report for the API. It rounds the loss, because that moving average never returns to zero.
func (r pathReport) Show(name peer.Name, nicks map[peer.Name]string) api.Path {
	out := api.Path{
		Name: name.String(), NickName: nicks[name], Kind: r.Kind.String(), Reason: r.why, Shield: r.seal, Cipher: r.suite.String(),
		RTT: float64(r.rtt.Microseconds()) / 1000, Loss: math.Round(1e4*r.loss) / 100, MTU: r.mtu, Blocked: r.blocked,
	}
	if r.addr.IsValid() {
		out.Address = r.addr.String()
	}
	if !r.via.IsZero() {
		out.Via = peer.Label(r.via, nicks[r.via])
	}
	return out
}

// Describe adds the path to a link of the survey.
func (r pathReport) Describe(l *api.Link, nicks map[peer.Name]string) {
	p := r.Show(peer.Name{}, nicks)
	l.Path, l.Via, l.Reason, l.RTT, l.Loss, l.MTU = p.Kind, p.Via, p.Reason, p.RTT, p.Loss, p.MTU
	l.Address = cmp.Or(p.Address, l.Address)
	if !r.via.IsZero() {
		l.Relay = cmp.Or(nicks[r.via], r.via.String())
	}
	switch {
	case r.Kernel.IsValid():
		l.Path, l.Encryption = api.PathKernel, cmp.Or(p.Shield, "none")
	case r.suite == session.SuiteClear:
		l.Encryption = "none"
	case r.Kind != 0:
		l.Encryption = p.Cipher
	}
}

// whyIndirect returns why no direct path is in use, or "" while that is not known yet.
func (p *peerState) whyIndirect(now time.Time) string {
	switch known, up := p.paths.Tried(); {
	case now.Sub(p.added) < firstAnswers:
		return ""
	case up > 0:
		return TextSlower
	case known == 0:
		return "no address known"
	case known == 1:
		return "no answer by UDP at 1 address"
	default:
		return fmt.Sprintf("no answer by UDP at %d addresses", known)
	}
}
