package observe

import (
	"cmp"

	"github.com/prometheus/client_golang/prometheus"

	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/peer/session"
	"weave.example/weave/peer/wire"
	"weave.example/weave/stack"
)

var (
	descConnections = prometheus.NewDesc("weave_connections",
		"Number of peer-to-peer connections.", []string{"state", "type", "encryption"}, nil)
	descTerminations = prometheus.NewDesc("weave_connection_terminations_total",
		"Number of peer-to-peer connections terminated.", nil, nil)
	descEphemeral = prometheus.NewDesc("weave_ephemeral",
		"1 if this host is expected to vanish.", nil, nil)
	descDropped = prometheus.NewDesc("weave_dropped_total",
		"Dropped frames, datagrams and messages.", []string{"reason"}, nil)
	descLongFrames = prometheus.NewDesc("weave_long_frames_total",
		"Deprecated: always 0.", nil, nil)
	descMACs      = prometheus.NewDesc("weave_macs", "MAC addresses learnt.", nil, nil)
	descPeerBytes = prometheus.NewDesc("weave_peer_bytes_total",
		"Bytes of Ethernet frames exchanged with a peer.", []string{"peer", "direction"}, nil)
	descPeerFrames = prometheus.NewDesc("weave_peer_frames_total",
		"Ethernet frames exchanged with a peer; a super-frame counts as one.", []string{"peer", "direction"}, nil)

	descSpoofed = prometheus.NewDesc("weave_spoofed_total", "Containers' frames that were dropped for a forged source address.", nil, nil)
)

// frameMetrics is the Prometheus collector of connections, frames and drops. It reads only snapshots and atomics.
type frameMetrics struct{ ps *Parts }

// Describe implements prometheus.Collector.
func (m frameMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		descConnections, descTerminations, descEphemeral, descDropped, descLongFrames, descMACs, descPeerBytes, descPeerFrames, descSpoofed,
	} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (m frameMetrics) Collect(ch chan<- prometheus.Metric) {
	m.connections(ch)
	m.drops(ch)
	ch <- prometheus.MustNewConstMetric(descSpoofed, prometheus.CounterValue, float64(m.ps.spoofed()))
	ch <- prometheus.MustNewConstMetric(descLongFrames, prometheus.CounterValue, 0)
	ch <- prometheus.MustNewConstMetric(descMACs, prometheus.GaugeValue, float64(len(m.ps.plane.Data.Switch.MACs())))
	for r := range m.ps.plane.Data.Table.Load().Remotes.All() {
		name := r.Name.String()
		for direction, t := range map[string]*datapath.Traffic{"sent": &r.Sent, "received": &r.Received} {
			ch <- prometheus.MustNewConstMetric(descPeerBytes, prometheus.CounterValue, float64(t.Bytes.Load()), name, direction)
			ch <- prometheus.MustNewConstMetric(descPeerFrames, prometheus.CounterValue, float64(t.Frames.Load()), name, direction)
		}
	}
}

// connections counts connections by state, type and encryption. As in Weave Net, each pair of state and type is reported with both values
// of encryption.
func (m frameMetrics) connections(ch chan<- prometheus.Metric) {
	v := m.ps.cluster.Mesh.View.Load()
	if v == nil {
		return
	}
	type key struct{ state, typ, encryption string }
	counts := map[key]float64{}
	for _, c := range v.Connections {
		k := key{state: string(c.State), typ: cmp.Or(c.Attrs.Name, "unknown")}
		counts[key{k.state, k.typ, ""}] += 0
		counts[key{k.state, k.typ, "yes"}] += 0
		if m.ps.plane.Sessions.Sealed() && c.Attrs.Encrypted {
			k.encryption = "yes"
		}
		counts[k]++
	}
	for k, n := range counts {
		ch <- prometheus.MustNewConstMetric(descConnections, prometheus.GaugeValue, n, k.state, k.typ, k.encryption)
	}
	ch <- prometheus.MustNewConstMetric(descTerminations, prometheus.CounterValue, float64(v.Counters.Terminations))
	ch <- prometheus.MustNewConstMetric(descEphemeral, prometheus.GaugeValue, float64(min(v.Self.Ephemeral, 1)))
}

// control reports the messages and connections that the control plane dropped.
func (m frameMetrics) control(count func(reason string, n uint64)) {
	t := m.ps.cluster.Transport.Stats()
	count("control_garbage", t.Garbage)
	count("control_refused", t.Refused)
	count("control_limited", t.Limited)
	count("control_malformed", t.Malformed)
	count("control_overflow", t.Overflows)
	count("control_write_timeout", t.WriteTimeouts)
	if v := m.ps.cluster.Mesh.View.Load(); v != nil {
		c := v.Counters
		count("gossip_bad_message", c.BadMessages)
		count("gossip_bad_record", c.BadRecords)
		count("gossip_bad_signature", c.BadSignatures+c.BadKeys)
		count("gossip_key_conflict", c.KeyConflicts)
		count("gossip_expelled", c.Expelled)
		count("gossip_too_many", c.TooMany)
		count("gossip_throttled", c.Throttled)
		count("gossip_unknown_kind", c.UnknownKinds)
		count("gossip_links_untold", c.LinksOmitted)
		count("letter_stale", c.MessagesStale)
		count("letter_lost", c.MessagesLost)
	}
}

func (m frameMetrics) drops(ch chan<- prometheus.Metric) {
	count := func(reason string, n uint64) {
		ch <- prometheus.MustNewConstMetric(descDropped, prometheus.CounterValue, float64(n), reason)
	}
	c := &m.ps.plane.Data.Counters
	for d := range datapath.DropCount {
		count(datapath.DropNames[d], c.Drops[d].N.Load())
	}
	for f := range c.Faults {
		if n := c.Faults[f].Load(); n > 0 {
			count("packet_"+wire.Fault(f).String(), n)
		}
	}
	for r := range c.Handshakes {
		if n := c.Handshakes[r].Load(); n > 0 {
			count("handshake_"+session.DropReason(r).String(), n)
		}
	}
	tap := m.ps.tapStats()
	count("tap_full", tap.DroppedFull)
	count("tap_down", tap.DroppedDown)
	count("tap_refused", tap.DroppedRefused)
	for i, family := range []string{"ipv4", "ipv6"} {
		var n uint64
		for _, pair := range m.ps.plane.Data.Sockets {
			if s := pair[i]; s != nil {
				n += s.Stats().Truncated
			}
		}
		count("truncated_"+family, n)
	}
	m.control(count)
	count("call_message", m.ps.cluster.Calls.Dropped())
	others := m.ps.plane.Data.Segments.Counters()
	for r, n := range m.ps.plane.Data.Switch.Counters().Drops {
		n += others.Drops[r]
		if stack.DropReason(r) != stack.DropNone {
			count("switch_"+stack.DropReason(r).String(), n)
		}
	}
}
