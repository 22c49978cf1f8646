package rootless

import "weave.example/weave/runtime"

// Allow implements ports.Guards.
func (h *Wiring) Allow(a runtime.Attachment) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if tap := h.taps[a.Target.ID]; tap != nil {
		tap.at.Allowed = a.Allowed
		h.syncAddresses(tap)
	}
	return nil
}

// Forgeries implements ports.Guards.
func (h *Wiring) Forgeries() (map[string]runtime.Forgery, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := map[string]runtime.Forgery{}
	for _, tap := range h.taps {
		if f := h.dp.Forgery(tap.port); f.Steps > 0 {
			all[tap.at.Target.HostPort()] = f
		}
	}
	return all, nil
}
