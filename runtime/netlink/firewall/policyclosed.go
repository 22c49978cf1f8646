package firewall

import (
	"context"
	"fmt"

	"weave.example/weave/runtime"
)

// gate is the state of the bridge's ports.
type gate int

const (
	gateInherited gate = iota // as an earlier daemon has left them
	gateOpen
	gateClosed
	gateStuck // the last change has failed
)

// AllowUnenforced keeps the bridge and its segments open after a runtime.PolicyRefusal. It must be called before a policy or a segment is added.
func (fw *Firewall) AllowUnenforced() { fw.unenforced.Store(true) }

// ExpectPodPolicies keeps a bridge that an earlier daemon has closed from opening before the PodPolicies are set.
func (fw *Firewall) ExpectPodPolicies() {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	for _, name := range PodPolicies {
		fw.podTables(name)
	}
}

// PolicyRefusals returns the refusals of the network's policy by segment. This bridge is segment 0.
func (fw *Firewall) PolicyRefusals() map[uint16]runtime.PolicyRefusal {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	all := map[uint16]runtime.PolicyRefusal{}
	if fw.policy.refused != nil {
		all[0] = fw.policy.refusal()
	}
	for number, s := range fw.segments {
		if r, refused := s.PolicyRefusals()[0]; refused {
			r.Err = fmt.Errorf("segment %d: %w", number, r.Err)
			all[number] = r
		}
	}
	return all
}

// PolicyRefusalIn returns the refusal in one segment, or the zero value. This bridge stands for a segment that is not open yet.
func (fw *Firewall) PolicyRefusalIn(segment uint16) runtime.PolicyRefusal {
	fw.mu.Lock()
	if fw.segments[segment] == nil {
		segment = 0
	}
	fw.mu.Unlock()
	return fw.PolicyRefusals()[segment]
}

// WatchPolicy is like Watch for the table of the network's policy alone. A segment needs no more.
func (fw *Firewall) WatchPolicy(ctx context.Context) error {
	return fw.Watch(ctx, func() error {
		fw.mu.Lock()
		defer fw.mu.Unlock()
		return fw.policy.repair(fw.tampered.Swap(false))
	})
}

// PodPolicyRefusal returns the first refusal of one of the PodPolicies.
func (fw *Firewall) PodPolicyRefusal() runtime.PolicyRefusal {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	for _, name := range PodPolicies {
		for _, t := range fw.podTables(name) {
			if t.refused != nil {
				return t.refusal()
			}
		}
	}
	return runtime.PolicyRefusal{}
}

func (t *policyTable) refusal() runtime.PolicyRefusal {
	return runtime.PolicyRefusal{Err: t.refused, Closed: t.fw.gate == gateClosed, Allowed: t.fw.unenforced.Load()}
}

// wantedGate returns the state that the tables call for.
func (fw *Firewall) wantedGate() gate {
	if fw.unenforced.Load() {
		return gateOpen
	}
	tables := []*policyTable{fw.policy}
	for _, t := range fw.pods {
		tables = append(tables, t)
	}
	want := gateOpen
	for _, t := range tables {
		if t.refused != nil && !t.policy.Audit {
			return gateClosed
		}
		if t.generation == 0 && fw.gate == gateInherited {
			want = gateInherited
		}
	}
	return want
}

// updateGate closes or opens the bridge. The mutex must be held.
func (fw *Firewall) updateGate() error {
	want := fw.wantedGate()
	if want == fw.gate {
		return nil
	}
	if err := fw.ns.SetDormant(fw.bridge, want == gateClosed); err != nil {
		fw.gate = gateStuck
		return fmt.Errorf("close or open the ports of %s: %w", fw.bridge, err)
	}
	if want == gateClosed {
		fw.log.Warn("the kernel refuses a policy; the bridge passes no traffic until it takes it")
	} else if fw.gate == gateClosed {
		fw.log.Info("the bridge passes traffic again")
	}
	fw.gate = want
	return nil
}
