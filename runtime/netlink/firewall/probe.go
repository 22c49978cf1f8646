package firewall

import (
	"errors"
	"fmt"
	"net/netip"

	"weave.example/weave/runtime"
)

// The probes in this file leave rules behind, so their Firewall must be in a temporary namespace.

// probePolicy returns a policy with so many ports that its plan looks them up in a map of ranges.
func probePolicy() *runtime.Policy {
	const rules = 40
	p := &runtime.Policy{Sides: []runtime.Side{{Any: true}, {Dynamic: true}}, Members: make([][]netip.Addr, 2), About: 1}
	for i := range uint16(rules) {
		p.Rules = append(p.Rules, runtime.PolicyRule{
			Text: fmt.Sprint("rule ", i), Allow: true, To: 1, Protos: []uint8{6}, Ports: []runtime.PortRange{{First: 10*i + 1, Last: 10*i + 2}},
		})
	}
	return p
}

// ProbePolicies sets a policy of the network and one of pods.
func ProbePolicies(fw *Firewall) error {
	if err := fw.SetPolicy(probePolicy()); err != nil {
		return err
	}
	return fw.SetPodPolicy(PodPolicies[0], probePolicy())
}

// ProbeFallbacks sets a policy and describes the fallbacks that it needs. It returns nil if there are none, or if none helps.
func ProbeFallbacks(fw *Firewall) error {
	if fw.SetPolicy(probePolicy()) != nil {
		return nil
	}
	fw.mu.Lock()
	defer fw.mu.Unlock()
	var errs []error
	if fw.policy.plain {
		errs = append(errs, errors.New("without maps of ranges, long policies are slow"))
	}
	if fw.policy.byName {
		errs = append(errs, errors.New("without the module nft_meta_bridge, a policy also applies to the containers of other daemons on this host"))
	}
	if fw.policy.unrecorded {
		errs = append(errs, errors.New("without the module nft_limit, denials are not recorded"))
	}
	return errors.Join(errs...)
}

// ProbeObserver starts and stops counting flows.
func ProbeObserver(fw *Firewall) error {
	o, err := fw.Observe()
	if err == nil {
		o.Close()
	}
	return err
}

// ProbeDockerNames writes the chain of AnswerDocker.
func ProbeDockerNames(fw *Firewall) error {
	b := fw.redirectTable().Batch()
	b.AddTable()
	dockerChain(b, netip.AddrPortFrom(runtime.ServiceAddress(), 53))
	return fw.commit(b)
}

// ProbeOutlet writes the rules of SetOutlet for a container's address.
func ProbeOutlet(fw *Firewall, at netip.Prefix) error {
	own := []netip.Addr{at.Addr()}
	o := runtime.Outlet{Addresses: own, Ports: []runtime.PublishedPort{{Proto: "udp", Port: portDNS}}}
	return writeOutlet(fw.ns, o, OutletLinks{Addresses: []netip.Prefix{at}, Gateways: own})
}
