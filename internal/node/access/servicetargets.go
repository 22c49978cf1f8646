package access

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	"weave.example/weave/runtime"
	overlay "weave.example/weave/stack/host"
)

const (
	kindExport, kindImport          = "export", "import"
	stateUp, stateDown, stateUnsure = "up", "down", "unknown"

	probeTimeout   = 1500 * time.Millisecond // for connecting to a target; the kernel repeats a lost ARP request or SYN after a second
	lookupTimeout  = 2 * time.Second
	lookupTTL      = 30 * time.Second // how long an answer of the host's resolver is cached
	lookupsAtOnce  = 16
	failuresToDown = 2 // consecutive failures before a healthy target is down
)

// targetState is one address of a target, with the target as the user wrote it.
type targetState struct {
	text  string
	at    netip.AddrPort // invalid if the target has no address now
	state string
}

// destination is an address to connect to, on the overlay or outside it.
type destination struct {
	at      netip.AddrPort
	outside bool
	proxied bool // it expects a PROXY header
}

// destinationOf returns the destination of a service's target.
func destinationOf(s api.PortService, at netip.AddrPort) destination {
	return destination{at: at, outside: s.Imported(), proxied: s.ProxyProtocol}
}

// health holds the addresses and probe results of targets. Services.mu guards it.
type health struct {
	cfg    *ServicesConfig
	failed map[destination]int // consecutive failures; absent if never probed
	hosts  map[string]hostLookup
	found  map[targetText][]netip.AddrPort // addresses from the last survey
	// barred holds the spare addresses that the policy denies. Probes of them would be a lasting denial.
	barred map[string]bool
}

// targetText is a target as the user wrote it. An import's target is resolved outside the overlay.
type targetText struct {
	text     string
	imported bool
	network  string
}

// scope selects the services whose targets a survey resolves and probes again. New targets are in every scope.
type scope struct {
	every bool              // all services
	only  []api.PortService // or these
	quiet bool              // also probe published ports with a single target
}

func (sc scope) has(s api.PortService) bool {
	return sc.every || slices.ContainsFunc(sc.only, func(one api.PortService) bool { return one.ServiceID == s.ServiceID })
}

type hostLookup struct {
	addrs []netip.Addr
	until time.Time
}

func newHealth(cfg *ServicesConfig) health {
	return health{cfg: cfg, failed: map[destination]int{}, hosts: map[string]hostLookup{}}
}

// survey resolves the targets of the services in scope and probes TCP targets concurrently. It returns the targets of all services.
//
// A published port with a single target is probed only until it answers, or if sc.quiet is set. No choice depends on the result, and
// some programs object to an empty connection every few seconds.
func (h *health) survey(ctx context.Context, list []api.PortService, sc scope) [][]targetState {
	h.find(ctx, list, sc)
	out := make([][]targetState, len(list))
	tries := map[destination]bool{} // true if the target is to be probed now
	for i, s := range list {
		for _, text := range s.Targets {
			addrs := h.found[targetText{text, s.Imported(), s.Network}]
			if len(addrs) == 0 {
				out[i] = append(out[i], targetState{text: text, state: stateDown})
			}
			for _, a := range addrs {
				out[i] = append(out[i], targetState{text: text, at: a, state: stateUnsure})
			}
		}
		if s.Proto != "tcp" {
			continue
		}
		often := sc.has(s) && (sc.quiet || !s.Published || hasChoice(out[i]))
		for _, t := range out[i] {
			if to := destinationOf(s, t.at); t.at.IsValid() {
				failures, known := h.failed[to]
				tries[to] = tries[to] || !known || (often || sc.has(s) && failures > 0) && !h.barred[t.at.String()]
			}
		}
	}
	h.probe(ctx, tries)
	for i, s := range list {
		for j := range out[i] {
			if t := &out[i][j]; s.Proto == "tcp" && t.at.IsValid() {
				t.state = h.stateOf(destinationOf(s, t.at))
			}
		}
	}
	return out
}

// find updates the addresses of all targets, with one lookup for each that is new or in scope.
func (h *health) find(ctx context.Context, list []api.PortService, sc scope) {
	was := h.found
	h.found = make(map[targetText][]netip.AddrPort, len(was))
	due := map[targetText]bool{}
	for _, s := range list {
		for _, text := range s.Targets {
			t := targetText{text, s.Imported(), s.Network}
			addrs, known := was[t]
			if h.found[t] = addrs; !known || sc.has(s) {
				due[t] = true
			}
		}
	}
	h.lookupHosts(ctx, due)
	for t := range due {
		h.found[t] = h.resolve(ctx, t)
	}
}

// hasChoice reports whether targets has several addresses of one family.
func hasChoice(targets []targetState) bool {
	var four, six int
	for _, t := range targets {
		switch {
		case t.at.Addr().Is4():
			four++
		case t.at.IsValid():
			six++
		}
	}
	return max(four, six) > 1
}

// probe connects concurrently to the targets that are true in tries, and records the results.
func (h *health) probe(ctx context.Context, tries map[destination]bool) {
	var mu sync.Mutex
	up := map[destination]bool{}
	var all sync.WaitGroup
	for to, anew := range tries {
		if !anew {
			continue
		}
		all.Go(func() {
			probeCtx, cancel := context.WithTimeout(ctx, probeTimeout)
			defer cancel()
			err := h.try(probeCtx, to)
			mu.Lock()
			defer mu.Unlock()
			up[to] = err == nil
		})
	}
	all.Wait()
	if ctx.Err() != nil {
		return
	}
	was := h.failed
	h.failed = make(map[destination]int, len(tries))
	for to, anew := range tries {
		n, known := was[to]
		switch {
		case !anew:
			h.failed[to] = n
		case up[to]:
			h.failed[to] = 0
		case known:
			h.failed[to] = n + 1
		default:
			h.failed[to] = failuresToDown
		}
	}
}

// try opens a connection and closes it. It tells a target that expects a PROXY header that there is no client, or that would log an error.
func (h *health) try(ctx context.Context, to destination) error {
	c, err := h.connect(ctx, to)
	if err != nil {
		return err
	}
	if to.proxied {
		_, err = c.Write(overlay.LocalProxyHeader())
	}
	return errors.Join(err, c.Close())
}

// connect opens a TCP connection from this host.
func (h *health) connect(ctx context.Context, to destination) (net.Conn, error) {
	if to.outside {
		return overlay.DialKernel(ctx, "tcp", to.at)
	}
	return h.cfg.Stack.Dial(ctx, to.at)
}

func (h *health) stateOf(to destination) string {
	if h.failed[to] >= failuresToDown {
		return stateDown
	}
	return stateUp
}

// resolve returns the addresses of a target. An export names a container or a name on the overlay; an import uses the host's resolver.
func (h *health) resolve(ctx context.Context, t targetText) []netip.AddrPort {
	host, portText, err := net.SplitHostPort(t.text)
	port, numErr := strconv.ParseUint(portText, 10, 16)
	if err != nil || numErr != nil {
		return nil
	}
	var addrs []netip.Addr
	switch a, err := netip.ParseAddr(host); {
	case !t.imported:
		addrs = h.exported(ctx, host, t.network)
	case err == nil:
		addrs = []netip.Addr{a.Unmap()}
	default:
		addrs = h.hosts[host].addrs
	}
	out := overlay.WithPort(addrs, uint16(port))
	slices.SortFunc(out, netip.AddrPort.Compare)
	return slices.Compact(out)
}

// exported returns the fit addresses of an export's target in the export's network.
func (h *health) exported(ctx context.Context, host, network string) []netip.Addr {
	p, err := h.cfg.Locator.Locate(host, cmp.Or(network, api.DefaultNetwork), h.targetHolders(ctx))
	if err != nil {
		return nil
	}
	far := func(a netip.Addr) bool { return !h.cfg.Locator.Reachable(a) }
	if p.Segment != 0 {
		far = func(a netip.Addr) bool { return h.cfg.Host.View().At(a).Network != p.Name }
	}
	// Addresses of the default network stay if all are far, so that the user learns which subnet the host lacks.
	if near := slices.DeleteFunc(slices.Clone(p.Addrs), far); len(near) > 0 || p.Segment != 0 {
		p.Addrs = near
	}
	return h.cfg.Locator.Fit(p)
}

// targetHolders returns Locator.Holders for the targets of exports. These prefer a container of this host that has the name as its own.
func (h *health) targetHolders(ctx context.Context) func(directory.Ref) []dns.Record {
	return func(ref directory.Ref) (all []dns.Record) {
		if ref.Host == "" && !ref.Addr.IsValid() && !strings.Contains(ref.Name, "/") {
			for _, a := range h.cfg.AddressesOf(ctx, ref.Name) {
				all = append(all, dns.Record{Name: ref.Name, Addr: a})
			}
		}
		if all == nil {
			return h.cfg.Locator.Holders(ref)
		}
		return all
	}
}

// lookupHosts concurrently renews the expired lookups of imported targets' host names.
func (h *health) lookupHosts(ctx context.Context, targets map[targetText]bool) {
	due := map[string]*hostLookup{}
	for t := range targets {
		host, _, err := net.SplitHostPort(t.text)
		if _, notAddr := netip.ParseAddr(host); err != nil || !t.imported || notAddr == nil {
			continue
		}
		if was := h.hosts[host]; !time.Now().Before(was.until) {
			due[host] = &was
		}
	}
	var g errgroup.Group
	g.SetLimit(lookupsAtOnce)
	for host, l := range due {
		g.Go(func() error { *l = lookupHost(ctx, host, *l); return nil })
	}
	_ = g.Wait() // nothing returns an error
	for host, l := range due {
		h.hosts[host] = *l
	}
}

// lookupHost asks the host's resolver. After a temporary failure it keeps the previous answer.
func lookupHost(ctx context.Context, host string, was hostLookup) hostLookup {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		addrs = was.addrs
		if missing, ok := errors.AsType[*net.DNSError](err); ok && missing.IsNotFound {
			addrs = nil
		}
	}
	for i := range addrs {
		addrs[i] = addrs[i].Unmap()
	}
	return hostLookup{addrs: addrs, until: time.Now().Add(lookupTTL)}
}

// usable returns the addresses that are not down. If all are down it returns all, because a wrong probe must not cut a service off.
func usable(states []targetState) []netip.AddrPort {
	var up, all []netip.AddrPort
	for _, t := range states {
		if !t.at.IsValid() {
			continue
		}
		all = append(all, t.at)
		if t.state != stateDown {
			up = append(up, t.at)
		}
	}
	if len(up) == 0 {
		return all
	}
	return up
}

// forwardingsOf returns the forwarded ports and the name records of a service. If cross is set, a port may have targets of the other
// address family.
func forwardingsOf(s api.PortService, targets []netip.AddrPort, exposed []netip.Prefix, cross bool) (forwarded []runtime.Forwarding, named []namedAddress) {
	at := []netip.Addr{s.Addr}
	switch {
	case s.Imported() && !s.Addr.IsValid():
		at = nil
		for _, p := range exposed {
			at = append(at, p.Addr())
		}
	case !s.Addr.IsValid():
		at = []netip.Addr{netip.IPv4Unspecified(), netip.IPv6Unspecified()}
	}
	for _, a := range at {
		fit := slices.DeleteFunc(slices.Clone(targets), func(t netip.AddrPort) bool { return !cross && t.Addr().Is4() != a.Is4() })
		if len(fit) == 0 {
			continue
		}
		forwarded = append(forwarded, runtime.Forwarding{Proto: s.Proto, At: netip.AddrPortFrom(a, portOf(s)), Targets: fit})
		if s.Name != "" {
			named = append(named, namedAddress{s.Name, a})
		}
	}
	return forwarded, named
}

// portOf returns the port of a service. An import without one uses the port of its first target.
func portOf(s api.PortService) uint16 {
	if s.Port != 0 || len(s.Targets) == 0 {
		return s.Port
	}
	_, text, _ := net.SplitHostPort(s.Targets[0])
	port, _ := strconv.ParseUint(text, 10, 16)
	return uint16(port)
}

// atOf formats a service as `weave service list` shows it.
func atOf(s api.PortService) string {
	id := s.ServiceID
	id.Proto, id.Port = "", portOf(s)
	return id.String()
}

// isSpare returns the api.ServiceTarget.Spare of t, which is one of all. Many servers listen on one IP version only, so a target is judged
// by the version in which more of its addresses are up, or by the only one that the service can use. cross is as in forwardingsOf.
func isSpare(s api.PortService, t targetState, all []targetState, cross bool) bool {
	v4 := t.at.Addr().Is4()
	up, dual := map[bool]int{}, false // by Is4
	for _, o := range all {
		if o.text != t.text {
			continue
		}
		if dual = dual || o.at.Addr().Is4() != v4; o.state == stateUp {
			up[o.at.Addr().Is4()]++
		}
	}
	judge4 := up[true] >= up[false]
	if s.Addr.IsValid() && !cross {
		judge4 = s.Addr.Is4()
	}
	return dual && v4 != judge4
}

func showTargets(s api.PortService, states []targetState, cross bool) []api.ServiceTarget {
	kind := kindExport
	if s.Imported() {
		kind = kindImport
	}
	var out []api.ServiceTarget
	for _, t := range states {
		shown := api.ServiceTarget{Kind: kind, Proto: s.Proto, At: atOf(s), Target: t.text, State: t.state, Network: s.Network, ProxyProtocol: s.ProxyProtocol}
		if t.at.IsValid() {
			shown.Address, shown.Spare = t.at.String(), isSpare(s, t, states, cross)
		}
		out = append(out, shown)
	}
	return out
}

var descServiceTarget = prometheus.NewDesc("weave_service_target_up",
	"Whether a service's target accepted the last connection attempt; absent if unknown.",
	[]string{"kind", "protocol", "service", "target", "address"}, nil)

// Metrics is the Prometheus collector for the health of service targets.
type Metrics struct{ Services *Services }

// Describe implements prometheus.Collector.
func (m Metrics) Describe(ch chan<- *prometheus.Desc) { ch <- descServiceTarget }

// Collect implements prometheus.Collector. A target without an address is down.
func (m Metrics) Collect(ch chan<- prometheus.Metric) {
	type key struct{ proto, at, target, address string }
	seen := map[key]bool{} // two names of one target may have the same address
	for _, t := range m.Services.ListServices() {
		k := key{t.Proto, t.At, t.Target, t.Address}
		if t.State == stateUnsure || seen[k] {
			continue
		}
		seen[k] = true
		value := 0.0
		if t.State == stateUp {
			value = 1
		}
		ch <- prometheus.MustNewConstMetric(descServiceTarget, prometheus.GaugeValue, value, t.Kind, t.Proto, t.At, t.Target, t.Address)
	}
}
