package netlink

import (
	"context"
	"errors"
	"fmt"
	"net/netip"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/fastdp"
	"weave.example/weave/runtime/netlink/firewall"
	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/queries"
)

// A Scratch is a Host and a container in temporary namespaces, which vanish with Close. Each of its other methods is a probe: it uses a
// feature of the kernel by the code that a daemon runs, and returns an error if the daemon would fail or do without a part of it. Probes
// may be called in any order, but not concurrently.
type Scratch struct {
	h         *Host
	inside    *namespace // the container's
	container runtime.Attachment
}

// The addresses of a Scratch are those for documentation (RFC 5737).
var (
	scratchHost      = netip.MustParsePrefix("192.0.2.1/24")
	scratchContainer = netip.MustParsePrefix("192.0.2.2/24")
)

// NewScratch creates the namespaces of a Scratch.
func NewScratch() (*Scratch, error) {
	ns, err := netns.New()
	if err != nil {
		return nil, err
	}
	defer ns.Close()
	h, err := Open(Config{Namespace: ns.Path()}, nil)
	if err != nil {
		return nil, err
	}
	inside, err := netns.New()
	if err != nil {
		h.Close()
		return nil, err
	}
	return &Scratch{h: h, inside: &namespace{NS: inside}, container: runtime.Attachment{
		Target: runtime.Target{Text: "a container", Path: inside.Path(), ID: inside.ID},
		MAC:    runtime.MAC{2, 0, 0, 0, 0, 1}, Addresses: []netip.Prefix{scratchContainer}, MulticastRoute: true,
	}}, nil
}

// Close releases the namespaces.
func (s *Scratch) Close() {
	s.h.Close()
	s.inside.Close()
}

// Bridge creates a bridge.
func (s *Scratch) Bridge() error { return s.create(runtime.CreateBridge) }

// Veth creates a veth pair.
func (s *Scratch) Veth() error { return s.create(runtime.CreateVeth) }

func (s *Scratch) create(op runtime.Op) error {
	name := fmt.Sprintf("probe%d", op)
	return s.h.step(context.Background(), runtime.Step{Op: op, Link: name, Peer: name, MTU: s.h.MTU()}, s.inside)
}

// VXLAN creates a device of the kernel path.
func (s *Scratch) VXLAN() error { return fastdp.ProbeVXLAN(s.h.Devices) }

// onBridge calls probe once the host has its bridge.
func (s *Scratch) onBridge(probe func() error) error {
	if err := s.h.EnsureBridge(); err != nil {
		return err
	}
	return probe()
}

// Attach gives the container its interface, routes and multicast filter.
func (s *Scratch) Attach() error {
	return s.onBridge(func() error {
		warnings, err := s.h.Attach(context.Background(), s.container)
		for _, w := range warnings {
			err = errors.Join(err, errors.New(w))
		}
		return err
	})
}

// Queries intercepts the container's DNS queries, by UDP and by TCP.
func (s *Scratch) Queries() error {
	for _, streams := range []bool{false, true} {
		files, err := s.h.Intercept(context.Background(), s.container, streams)
		if err != nil {
			return err
		}
		queries.Close(files)
	}
	return nil
}

// Guard guards the container's port against forged addresses.
func (s *Scratch) Guard() error {
	a := s.container
	a.Guarded = true
	return s.h.GuardAll([]runtime.Attachment{a})
}

// Policies sets a policy of the network and one of pods.
func (s *Scratch) Policies() error {
	return s.onBridge(func() error { return firewall.ProbePolicies(s.h.Firewall) })
}

// PolicyFallbacks reports what policies do without. It returns nil if the kernel refuses them altogether.
func (s *Scratch) PolicyFallbacks() error { return firewall.ProbeFallbacks(s.h.Firewall) }

// Flows counts the traffic on the bridge.
func (s *Scratch) Flows() error { return firewall.ProbeObserver(s.h.Firewall) }

// NAT writes the rules of an exposed host with a service of two replicas.
func (s *Scratch) NAT() error {
	return s.onBridge(func() error {
		if _, err := s.h.SetExposed([]runtime.Exposure{{Prefix: scratchHost, Masquerade: true}}); err != nil {
			return err
		}
		a := scratchContainer.Addr()
		return s.h.Forward([]runtime.Forwarding{{
			Proto: "tcp", At: netip.AddrPortFrom(netip.IPv4Unspecified(), 80),
			Targets: []netip.AddrPort{netip.AddrPortFrom(a, 80), netip.AddrPortFrom(a.Next(), 80)},
		}})
	})
}

// DockerNames writes the rules that redirect DNS queries from Docker's bridge.
func (s *Scratch) DockerNames() error { return firewall.ProbeDockerNames(s.h.Firewall) }

// Fence writes the rules that restrict a container's connections to the outside.
func (s *Scratch) Fence() error {
	return firewall.SetFence(s.h.ns.NS, runtime.Fence{Label: []runtime.FenceRule{{}}})
}

// Outlet writes the rules for a container's way out.
func (s *Scratch) Outlet() error { return firewall.ProbeOutlet(s.h.Firewall, scratchContainer) }

// FlowCache loads the flow cache, adds the container's port, and switches the cache on.
func (s *Scratch) FlowCache() error {
	return s.onBridge(func() error {
		if _, err := s.h.Attach(context.Background(), s.container); err != nil {
			return err
		}
		port, err := s.h.ns.LinkByName(s.container.Target.HostPort())
		if err != nil {
			return err
		}
		s.h.mu.Lock()
		defer s.h.mu.Unlock()
		if err := s.h.loadFlows(); err != nil {
			return err
		}
		defer s.h.flows.close()
		return errors.Join(s.h.flows.cache.Add(port, s.container.MAC), s.h.flows.cache.Switch(true))
	})
}

// KernelPath opens the kernel path and allows a peer.
func (s *Scratch) KernelPath() error {
	return s.onBridge(func() error { return fastdp.ProbePath(s.h.Devices) })
}

// PathRules reports the rules that the kernel path does without. It returns nil if the path does not open.
func (s *Scratch) PathRules() error {
	if s.KernelPath() != nil {
		return nil
	}
	return fastdp.MissingRules(s.h.Devices)
}

// WireGuard opens the kernel path over WireGuard.
func (s *Scratch) WireGuard() error {
	return s.onBridge(func() error { return fastdp.ProbeWireGuard(s.h.Devices) })
}

// IPsec asks what a daemon asks at its launch. It also reads the sysctls of the process's own namespace, which may switch IPsec off.
func (*Scratch) IPsec() error {
	h, err := Open(Config{}, nil)
	if err != nil {
		return err
	}
	defer h.Close()
	if why := h.IPsecSupport().IPv4; why != "" {
		return errors.New(why)
	}
	return nil
}

// IPsecRules writes the rules that back up the IPsec policies.
func (s *Scratch) IPsecRules() error { return fastdp.ProbeIPsecRules(s.h.Devices) }
