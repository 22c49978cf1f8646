package observe

import (
	"context"
	"encoding/json"
	"io"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/peer"
	"weave.example/weave/runtime"
)

const (
	method = "survey"
	// firstRates is the time from a stream's first value to the first one with rates.
	firstRates = time.Second
	// settle is how long a change waits for those that belong to it, such as a new container's names.
	settle = 100 * time.Millisecond

	// These limits keep the cost of watching at about 1% of a processor or less. A row is a container's interface or a link.
	rowsDescribed = 25  // per second, by one host
	rowsReceived  = 150 // per second, by a watching host
)

// Counter identifies what traffic is counted for. One of Container, Peer and Client is set.
type Counter struct {
	Container string // its ID
	Segment   uint16 // of the container's interface
	Peer      string // its name
	Kernel    bool   // the peer's traffic on the kernel path
	Client    string // its name
}

// Counts are the values of a host's counters.
type Counts map[Counter]runtime.Traffic

// request is what a watching host asks for.
type request struct {
	Once  bool // one value only
	Rates bool // with Once: wait for the rates
}

// describe streams this host's description.
func (s *Survey) describe(ctx context.Context, from peer.Name, text []byte, w io.Writer) error {
	var req request
	if err := json.Unmarshal(text, &req); err != nil {
		return err
	}
	out := json.NewEncoder(w)
	if req.Once && !req.Rates {
		return out.Encode(s.Describe(ctx))
	}
	changed, stop := s.changes.subscribe()
	defer stop()
	defer s.Meter()()
	var m meter
	m.measure(time.Now(), s.Count())
	due := time.NewTimer(firstRates)
	defer due.Stop()
	if req.Once {
		changed = nil
	} else if err := out.Encode(s.Describe(ctx)); err != nil {
		return err
	}
	for {
		measured := false
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
			pause(ctx, settle, changed)
		case <-due.C:
			m.measure(time.Now(), s.Count())
			measured = true
		}
		h := m.rated(s.Describe(ctx))
		if measured {
			due.Reset(s.interval(from, len(h.Containers)+len(h.Links)))
		}
		if err := out.Encode(h); err != nil || req.Once {
			return err
		}
	}
}

// interval returns the time between the rates that this host and another exchange, for a description with so many rows.
func (s *Survey) interval(other peer.Name, rows int) time.Duration {
	hosts := 1
	if v := s.View(); other != v.Self.Name {
		hosts = len(v.Peers)
	}
	perRow := max(time.Second/rowsDescribed, time.Duration(hosts)*time.Second/rowsReceived)
	return max(api.SurveyInterval(hosts), time.Duration(rows)*perRow)
}

// pause waits for a while, and then drops the signal that has arrived meanwhile.
func pause(ctx context.Context, d time.Duration, signal <-chan struct{}) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	select {
	case <-signal:
	default:
	}
}

// meter turns counts into rates.
type meter struct {
	at     time.Time
	counts Counts
	rates  map[Counter]api.Rate
}

// measure computes the rates since the previous counts. A counter that is new, or has been reset, has none.
func (m *meter) measure(now time.Time, counts Counts) {
	rate := func(bytes uint64) uint64 { return uint64(8 * float64(bytes) / now.Sub(m.at).Seconds()) }
	m.rates = make(map[Counter]api.Rate, len(counts))
	for c, is := range counts {
		if was, known := m.counts[c]; known && is.Sent >= was.Sent && is.Received >= was.Received {
			m.rates[c] = api.Rate{Sent: rate(is.Sent - was.Sent), Received: rate(is.Received - was.Received)}
		}
	}
	m.at, m.counts = now, counts
}

// rated fills in the rates of a description.
func (m *meter) rated(h api.Host) api.Host {
	sum := func(a, b api.Rate) api.Rate {
		return api.Rate{Sent: a.Sent + b.Sent, Received: a.Received + b.Received}
	}
	for i, c := range h.Containers {
		h.Containers[i].Rate = m.rates[Counter{Container: c.ID, Segment: c.Segment}]
	}
	for i, l := range h.Links {
		h.Links[i].Rate = sum(m.rates[Counter{Peer: l.Peer}], m.rates[Counter{Peer: l.Peer, Kernel: true}])
		h.Rate = sum(h.Rate, h.Links[i].Rate)
	}
	for name := range h.Clients {
		h.Clients[name] = m.rates[Counter{Client: name}]
	}
	return h
}
