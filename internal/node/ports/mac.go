package ports

import (
	"context"

	"weave.example/weave/runtime"
)

// AdoptMAC records the new MAC address of an endpoint's interface, and updates the anti-spoofing guard.
func (ps *Ports) AdoptMAC(ctx context.Context, endpoint string, mac runtime.MAC) error {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	was, known := ps.Endpoint(endpoint)
	if !known {
		return nil
	}
	now := was
	now.MAC, now.Endpoint.Reply.MAC = mac, mac.String()
	return ps.commit(was, now, func(w Wiring) error {
		_, err := w.Attach(ctx, ps.wired(now))
		return err
	})
}
