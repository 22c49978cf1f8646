package netlink

import (
	"cmp"
	"slices"

	"weave.example/weave/runtime/netlink/firewall"
	"weave.example/weave/stack/tally"
)

// observation is the state of a Host's count of its traffic.
type observation struct {
	wanted   bool
	observer *firewall.Observer
	refused  error // why a wanted observer is missing
}

// CountTraffic starts or stops counting the traffic on the bridge and in all its segments. Tally reports a failure.
func (h *Host) CountTraffic(on bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, s := range h.segments {
		s.CountTraffic(on)
	}
	if o := &h.observation; on != o.wanted {
		if o.stop(); on {
			o.wanted = true
			o.observer, o.refused = h.Observe()
		}
		h.updateFlows()
	}
}

func (o *observation) stop() {
	if o.observer != nil {
		o.observer.Close()
	}
	*o = observation{}
}

// Tally returns the denials and the counted traffic of all segments since the last call. After an error it returns what it could read.
func (h *Host) Tally() (list []tally.Count, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if err = h.observation.refused; h.observation.observer != nil {
		list, err = h.observation.observer.Read()
	}
	denied, failed := h.Denials() // read last, so that no packet is reported before its denial
	list, err = slices.Concat(list, h.flows.cache.Metered(list), denied), cmp.Or(err, failed)
	for i := range list {
		list[i].Segment = h.segment
	}
	for _, s := range h.segments {
		more, failed := s.Tally()
		list, err = append(list, more...), cmp.Or(err, failed)
	}
	return list, err
}
