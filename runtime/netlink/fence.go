package netlink

import (
	"context"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/firewall"
)

// Fence replaces the fence of an attachment's namespace. It lasts without a daemon.
func (h *Host) Fence(_ context.Context, a runtime.Attachment, f runtime.Fence) error {
	s, err := h.enter(a.Target)
	if err != nil {
		return err
	}
	defer s.Close()
	return firewall.SetFence(s.NS, f)
}

// FenceInside is like Fence for the namespace at path.
func FenceInside(path string, f runtime.Fence) error {
	s, err := openNamespace(path)
	if err != nil {
		return err
	}
	defer s.Close()
	return firewall.SetFence(s.NS, f)
}
