package flows

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/tally"
)

const (
	maxDenials  = 1024 // flows that a host keeps
	keepDenials = time.Hour

	idleInterval = 10 * time.Second       // between readings while nobody watches
	leastRest    = 100 * time.Millisecond // between any two readings that can wait
	mostRest     = 900 * time.Millisecond // the same during a flood
	// awaitNames is how long counts wait for the name of an end. A container sends packets before its engine has reported it.
	awaitNames = 900 * time.Millisecond
)

// Source counts a host's packets: in the kernel with root, and otherwise in the data plane.
type Source interface {
	CountTraffic(on bool)
	// Tally returns the denials and the counted traffic since the last call.
	Tally() ([]tally.Count, error)
}

// Host holds the dependencies of a Recorder.
type Host struct {
	Source   Source
	Policy   func(context.Context) (*filter.Document, error)                            // see policies.Enforcer.InForce
	Owners   func(map[members.Place]bool, time.Time) map[members.Place]*filter.Endpoint // see members.Table.Owners
	Outdated <-chan struct{}                                                            // see policies.Enforcer.Outdated
	// Networks returns a function that names the network of a place.
	Networks func() func(members.Place) string
	// PodsDeny returns why Kubernetes network policies deny a flow, or "". It is nil outside a cluster.
	PodsDeny func(from, to netip.Addr, proto uint8, port uint16) string
	// Services returns the Services of Kubernetes. It is nil outside a cluster.
	Services func() ([]api.ClusterService, error)
	// Listening returns the TCP ports on which a container of this host accepts connections, or nil for any other place.
	Listening func(context.Context, members.Place) map[uint16]bool
	Hosts     func() int // in the network
}

// Recorder turns this host's counts into flows.
type Recorder struct {
	Host

	lasting atomic.Pointer[[]string] // see Describe

	mu       sync.Mutex
	denials  *table
	watches  map[*watch]bool
	policy   *filter.Document // at the last reading
	unnamed  []reading
	replies  map[tally.Key]bool // see orient
	fault    error              // of the last reading
	readAt   time.Time
	nextRead time.Time
}

// reading holds the counts of one interval.
type reading struct {
	counts    []tally.Count
	since, at time.Time
	policies  []*filter.Document // in force during the interval, the older first
}

// NewRecorder returns the recorder of a host.
func NewRecorder(host Host) *Recorder {
	return &Recorder{Host: host, denials: newTable(maxDenials), watches: map[*watch]bool{}, replies: map[tally.Key]bool{}}
}

// Run collects denials until ctx ends.
func (r *Recorder) Run(ctx context.Context) error {
	idle := time.NewTicker(idleInterval)
	defer idle.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-idle.C:
		case <-r.Outdated:
		}
		r.mu.Lock()
		r.collect(ctx, awaitNames)
		r.mu.Unlock()
		wait.Sleep(ctx, leastRest)
	}
}

// collect reads the source, and adds the flows to the denials and the watches. Counts younger than hold are held back while an end has no
// name. The caller holds mu.
func (r *Recorder) collect(ctx context.Context, hold time.Duration) {
	now := reading{since: r.readAt, at: time.Now(), policies: []*filter.Document{r.policy}}
	now.counts, r.fault = r.Source.Tally()
	now.counts = slices.DeleteFunc(r.orient(ctx, now.counts), func(c tally.Count) bool {
		return c.Kind == tally.Seen && filter.Essential(c.Key, runtime.ServiceRange())
	})
	all := append(r.unnamed, now)
	r.unnamed, r.readAt = nil, now.at
	for i, one := range all {
		policy, err := r.Policy(ctx)
		if err != nil { // the caller has left; the next one names the counts
			r.unnamed = append(r.unnamed, all[i:]...)
			break
		}
		owners := r.Owners(one.places(), one.since)
		if !slices.Contains(one.policies, policy) {
			one.policies = append(one.policies, policy)
		}
		if held := one; now.at.Sub(one.at) < hold {
			if one.counts, held.counts = splitNamed(one.counts, owners); len(held.counts) > 0 {
				r.unnamed = append(r.unnamed, held)
			}
		}
		r.policy = policy
		r.record(one, owners)
	}
	r.countTraffic()
	r.denials.trim()
	r.denials.expire(now.at.Add(-keepDenials))
	r.lasting.Store(new(r.lastingDenials(now.at)))
	if len(r.watches) > 0 {
		r.markOutdated()
	}
	for w := range r.watches {
		w.pending.trim()
	}
	const restFactor = 10 // bounds the share of a processor that many flows or a huge policy take
	rest := min(max(restFactor*time.Since(now.at), leastRest), mostRest)
	if slices.ContainsFunc(now.counts, func(c tally.Count) bool { return c.Kind == tally.Missed }) {
		rest = mostRest
	}
	r.nextRead = time.Now().Add(rest)
}

func (r *reading) places() map[members.Place]bool {
	all := map[members.Place]bool{}
	for _, c := range r.counts {
		from, to := placesOf(c.Key)
		all[from], all[to] = true, true
	}
	return all
}

func placesOf(k tally.Key) (from, to members.Place) {
	return members.Place{Segment: k.Segment, Addr: k.From}, members.Place{Segment: k.Segment, Addr: k.To}
}

// splitNamed separates the counts whose ends both have names from the others.
func splitNamed(counts []tally.Count, owners map[members.Place]*filter.Endpoint) (named, others []tally.Count) {
	hasName := func(p members.Place) bool {
		e := owners[p]
		return !p.Addr.IsGlobalUnicast() || e != nil && (e.Host || len(e.Names) > 0) && e.Labels[filter.UnknownLabel] == ""
	}
	for _, c := range counts {
		if from, to := placesOf(c.Key); hasName(from) && hasName(to) {
			named = append(named, c)
		} else {
			others = append(others, c)
		}
	}
	return named, others
}

// record adds the flows of a reading to the denials and the watches.
func (r *Recorder) record(one reading, owners map[members.Place]*filter.Endpoint) {
	if len(one.counts) == 0 {
		return
	}
	var judges []judge
	for _, doc := range one.policies {
		judges = append(judges, newJudge(doc, owners))
	}
	network, services := r.Networks(), r.clusterIPs()
	dropped, missed := map[tally.Key]tally.Count{}, map[members.Place]bool{}
	slices.SortStableFunc(one.counts, func(a, b tally.Count) int { return int(b.Kind) - int(a.Kind) }) // Missed, Denied, Seen
	for _, c := range sum(services.translate(one.counts)) {
		from, to := placesOf(c.Key)
		f := row{counted: c.Key, from: owners[from], to: owners[to]}
		f.From, f.To = describe(c.From, f.from, ""), describe(c.To, f.to, "")
		if s := services[c.To]; s != nil {
			f.To.Name = s.Name + "." + s.Namespace + ".svc"
			f.To.Service = f.To.Name
		}
		if c.Kind == tally.Missed {
			missed[from] = true
			r.sample(f.From, one.at)
			continue
		}
		if gone := dropped[c.Key]; c.Kind == tally.Seen { // packets are seen before they are judged
			if c.Events, c.Bytes = c.Events-min(c.Events, gone.Events), c.Bytes-min(c.Bytes, gone.Bytes); c.Events+c.Bytes == 0 {
				continue
			}
		}
		verdict, ok := r.rule(judges, c.Key)
		if !ok {
			continue
		}
		f.Network, f.Proto, f.Port = network(from), filter.ProtoName(c.Proto), c.Port
		f.Count, f.Bytes, f.LastSeen = c.Events, c.Bytes, one.at.Add(-c.Idle)
		f.Verdict, f.Rule, f.Line = verdict.verdict, verdict.rule, verdict.line
		f.draft = verdict.draft
		if seen := c.Key; f.Verdict == api.FlowDenied {
			seen.Kind = tally.Seen
			dropped[seen] = c
		}
		if ruleless(&f.SeenFlow) {
			continue
		}
		if c.Kind == tally.Denied || f.draft {
			if r.denials.add(f); missed[from] {
				r.denials.sample(f.From.String(), one.at)
			}
		}
		for w := range r.watches {
			w.add(f, c.Kind)
		}
	}
}

// sum adds up the counts with equal keys, and keeps their order.
func sum(counts []tally.Count) (sums []tally.Count) {
	index := make(map[tally.Key]int, len(counts))
	for _, c := range counts {
		if i, known := index[c.Key]; known {
			sums[i].Events, sums[i].Bytes = sums[i].Events+c.Events, sums[i].Bytes+c.Bytes
		} else {
			index[c.Key], sums = len(sums), append(sums, c)
		}
	}
	return sums
}

// sample tells the watches that flows of a client were left out.
func (r *Recorder) sample(client api.FlowEnd, at time.Time) {
	name := "unknown clients"
	if client.Address.IsValid() {
		name = client.String()
	}
	if r.auditsDraft() { // the draft may deny them
		r.denials.sample(name, at)
	}
	for w := range r.watches {
		w.pending.sample(name, at)
	}
}

// rule returns the verdict on a count. It reports false for traffic that was seen but cannot have passed.
func (r *Recorder) rule(judges []judge, k tally.Key) (ruling, bool) {
	denied := k.Kind == tally.Denied
	if r.PodsDeny != nil {
		if why := r.PodsDeny(k.From, k.To, k.Proto, k.Port); why != "" {
			return ruling{verdict: api.FlowDenied, rule: why}, denied
		}
	}
	if verdict, fits := rule(judges, k); fits {
		return verdict, true
	}
	if r.policy != nil && r.policy.Audit {
		return ruling{verdict: api.FlowAudited}, denied
	}
	return ruling{verdict: api.FlowDenied}, denied
}

// countTraffic makes the source count all traffic if a watch or a draft needs that. The caller holds mu.
func (r *Recorder) countTraffic() {
	on := slices.ContainsFunc(slices.Collect(maps.Keys(r.watches)), func(w *watch) bool { return !w.Denied })
	on = on || r.auditsDraft()
	if r.Source.CountTraffic(on); !on {
		r.replies = map[tally.Key]bool{}
	}
}

// auditsDraft reports whether the policy had a draft at the last reading. The caller holds mu.
func (r *Recorder) auditsDraft() bool { return r.policy != nil && r.policy.Draft != nil }
