package trace

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	"weave.example/weave/internal/node/cluster/calls"
	"weave.example/weave/internal/node/observe/trace/diagnosis"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/peer"
	"weave.example/weave/stack/filter"
)

const callTimeout = 10 * time.Second

// The operations by which a tracer uses the hosts of the two ends.
var (
	openEnd     = api.Op[openRequest, openReply]{Method: "trace.open"}
	finishEnd   = api.Op[uint64, finishReply]{Method: "trace.finish"}
	openClient  = api.Op[openRequest, openReply]{Method: "trace.open-client"}
	lookUpName  = api.Op[lookupRequest, diagnosis.Lookup]{Method: "trace.lookup"}
	findRunning = api.Op[string, api.RunningContainers]{Method: "trace.find"}
	findOutlets = api.Op[outletRequest, outletReply]{Method: "trace.outlets"}
)

// Host is what a Tracer needs of the daemon.
type Host struct {
	Calls      *calls.Calls
	Survey     func(ctx context.Context, rates bool) (api.Survey, error)
	TestPolicy func(context.Context, api.Flow) (api.PolicyVerdict, error)
	KnownEnds  func(context.Context, api.KnownEndsRequest) ([]api.KnownEnd, error)
	Directory  func() *directory.Directory // of the replicated endpoints
	Doubles    func() []api.Double         // among them
	Ports      *ports.Ports
	Lookup     func(name string) []dns.Record
	Choose     directory.Chooser // nil if names are not served
	Ranges     func() *api.IPAM  // nil if addresses are not allocated
	Bridged    bool              // the default network's frames cross a bridge in the daemon's namespace
	Log        *slog.Logger

	Services    func() ([]api.ClusterService, error) // nil outside a Kubernetes cluster
	FindRunning func(ctx context.Context, text string) api.RunningContainers
	// StandIn returns a StandIn for the client that has an address or leads to it. The frames that take accepts do not reach the client.
	StandIn func(a netip.Addr, take func(frame []byte) bool) (StandIn, error)
}

// Tracer follows packets, and serves the ends of other hosts' traces.
type Tracer struct {
	host     Host
	opens    *rate.Limiter
	searches *rate.Limiter // for names, in containers and in engines

	mu   sync.Mutex
	ends map[endID]pending
}

// New returns a Tracer.
func New(h Host) *Tracer {
	return &Tracer{host: h, opens: rate.NewLimiter(openRate, openBurst), searches: rate.NewLimiter(openRate, openBurst), ends: map[endID]pending{}}
}

// Operations returns the operation of `weave trace`, and those that other hosts call.
func (t *Tracer) Operations() []api.Handler {
	return []api.Handler{
		api.TraceFlow.By(t.Trace), openEnd.By(t.open), openClient.By(t.openClient), finishEnd.By(t.finish), lookUpName.By(t.lookUp), findRunning.By(t.findRunning),
		findOutlets.By(t.findOutlets), findUsers.By(t.findUsers),
	}
}

// Trace implements api.TraceFlow.
func (t *Tracer) Trace(ctx context.Context, flow api.Flow) (api.Trace, error) {
	s, err := parseService(flow.Service)
	if err != nil {
		return api.Trace{}, err
	}
	if strings.TrimSpace(flow.From) == "" || strings.TrimSpace(flow.To) == "" {
		return api.Trace{}, api.Invalid("an end of the trace is empty; give two containers, such as 'weave trace web db 5432'")
	}
	survey, err := t.host.Survey(ctx, false)
	if err != nil {
		return api.Trace{}, err
	}
	network := view{survey, directory.FromSurvey(survey)}
	all, err := t.resolve(ctx, network, flow, s)
	if err != nil {
		return api.Trace{}, err
	}
	doubles := t.host.Doubles()
	var replicas errgroup.Group
	replicas.SetLimit(parallelReplicas)
	for i := range all {
		all[i].Doubles = doubles
		replicas.Go(func() error {
			switch f := &all[i]; {
			case !f.From.Address.IsValid() || !f.To.Address.IsValid():
			case !exists(f.To) && f.To.Outlet == nil && i < maxOutletSearches:
				t.gatherUsed(ctx, network, f)
			default:
				t.gather(ctx, f)
			}
			return ctx.Err()
		})
	}
	err = replicas.Wait()
	fails := func(f diagnosis.Facts) bool { return !diagnosis.Explain(f).Verdict.Arrives }
	if via := all[0].Via; via != nil && via.Address.IsValid() && !slices.ContainsFunc(all, fails) { // any replica may get this probe
		via.Probe = t.probeService(ctx, all[0].From, via)
	}
	return diagnosis.ExplainAll(all), err
}

func parseService(text string) (diagnosis.Service, error) {
	if text == "" {
		text = "icmp"
	}
	proto, port, err := filter.ParseService(text)
	switch {
	case proto == unix.IPPROTO_SCTP:
		return diagnosis.Service{}, api.Invalid("trace cannot send SCTP; trace icmp instead, and ask 'weave policy test' about the port")
	case err != nil:
		return diagnosis.Service{}, api.Invalid(fmt.Sprintf("invalid %q, should be PORT, tcp/PORT, udp/PORT or icmp", text))
	}
	return diagnosis.Service{Protocol: proto, Port: port}, nil
}

// gather examines both ends and sends the probe.
func (t *Tracer) gather(ctx context.Context, f *diagnosis.Facts) {
	from, to := &f.From, &f.To
	source := t.examine(ctx, from, openRequest{Source: true, Other: to.Address.Addr(), Service: f.Service})
	own := from.Address.Addr()
	if from.Inside != nil && from.Inside.Route.Source.IsValid() && source.Token != 0 {
		own = from.Inside.Route.Source
	}
	destination := t.examine(ctx, to, openRequest{Other: own, Service: f.Service, Mark: source.Mark})
	if from.Inside == nil && from.Gateway == nil && to.Inside == nil { // this host's copy of the policy stands in for theirs
		if v, err := t.host.TestPolicy(ctx, api.Flow{From: own.String(), To: to.Address.Addr().String(), Service: f.Service.String()}); err == nil {
			f.Policy = &v
		}
	}
	if source.Token != 0 {
		if done, err := ask(ctx, t, from.Peer, finishEnd, source.Token); err != nil {
			from.Hidden = err.Error()
		} else {
			f.Probe, from.Seen = done.Probe, done.Seen
		}
	}
	if destination.Token != 0 {
		if done, err := ask(ctx, t, to.Peer, finishEnd, destination.Token); err != nil {
			to.Hidden = err.Error()
		} else {
			to.Seen = done.Seen
		}
	}
}

// examine opens an end, and records in e what its host says or why it does not.
func (t *Tracer) examine(ctx context.Context, e *diagnosis.End, r openRequest) openReply {
	op := openEnd
	if r.Source && e.Client != nil && e.Peer != "" {
		op, r.Device = openClient, deviceAddress(*e)
	} else if e.ID == "" {
		return openReply{}
	}
	r.ID, r.Segment, r.Own = e.ID, e.Segment, e.Address.Addr()
	reply, err := ask(ctx, t, e.Peer, op, r)
	switch {
	case err != nil:
		e.Hidden, e.HostDown = err.Error(), calls.IsDown(err)
		return openReply{}
	case reply.Stopped:
		e.Stopped, e.Hidden = true, e.Name+" has stopped"
	case e.Client != nil:
		e.Gateway = reply.Gateway
	default:
		e.Inside = &reply.Inside
	}
	return reply
}

func ask[Q, R any](ctx context.Context, t *Tracer, name string, op api.Op[Q, R], request Q) (reply R, err error) {
	host, err := peer.ParseName(name)
	if err != nil {
		return reply, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return calls.Ask(ctx, t.host.Calls, host, op, request)
}
