package containers

import (
	"context"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/node/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/stack/policy"
)

// Count returns how many containers and namespaces are attached.
func (cs *Containers) Count() int { return cs.Ports.Count() }

// Endpoints returns all attached containers and namespaces as policy endpoints.
func (cs *Containers) Endpoints() []policy.Endpoint {
	seen := map[string]bool{}
	var out []policy.Endpoint
	for _, p := range cs.Ports.All() {
		if id := p.OwnerID(); !seen[id] {
			seen[id] = true
			out = append(out, cs.Endpoint(id))
		}
	}
	return out
}

// Endpoint returns the policy endpoint of an owner ID. It has no addresses if the owner is not attached.
func (cs *Containers) Endpoint(id string) policy.Endpoint {
	list := cs.Ports.Of(id)
	if len(list) == 0 {
		return policy.Endpoint{ID: id}
	}
	out := endpointOf(list...)
	name := textOf(list[0])
	if r, recorded := cs.recordOf(id); recorded {
		name, out.Labels = r.Name, r.Labels
	} else {
		for _, q := range cs.quirks {
			if early, labels, ok := q.Preview(list[0]); ok {
				name, out.Labels = early, labels
			}
		}
	}
	if name != "" {
		out.Names = []string{name}
	}
	out.Names = append(out.Names, cs.Names.Of(id)...)
	return out
}

// admit puts a port's addresses in force in the policy, with the name and labels of its container c and with the DNS names that it will
// get. c is nil for a plain namespace. The caller creates the interface afterwards, and calls done when it has registered the names.
func (cs *Containers) admit(ctx context.Context, p ports.Port, c *runtime.Container, names []string) (done func(), err error) {
	e, name := endpointOf(p), textOf(p)
	if c != nil && c.ID != e.ID { // it shares the namespace of the container that the policy goes by
		names = nil
	} else if c != nil {
		name, e.Labels = c.Name, c.Labels
		r, _ := cs.recordOf(c.ID)
		for _, x := range r.Extras {
			names = append(slices.Clip(names), x.Name)
		}
	}
	if name != "" {
		e.Names = []string{name}
	}
	e.Names = append(e.Names, cs.Names.Spellings(cs.Names.Qualify(names))...)
	return cs.Admit(ctx, e)
}

// endpointOf returns the endpoint with the addresses of an owner's ports.
func endpointOf(list ...ports.Port) policy.Endpoint {
	e := policy.Endpoint{ID: list[0].OwnerID()}
	for _, p := range list {
		e = e.With(policy.Interface(p.Segment, runtime.LinkLocal(p.MAC), p.Addresses))
	}
	return e
}

// addressesOf returns the addresses of the ports, without duplicates.
func addressesOf(list []ports.Port) (out []netip.Prefix) {
	for _, p := range list {
		out = runtime.Add(out, p.Addresses)
	}
	return out
}

// addrsOf returns the addresses of the prefixes.
func addrsOf(list []netip.Prefix) []netip.Addr {
	out := make([]netip.Addr, 0, len(list))
	for _, p := range list {
		out = append(out, p.Addr())
	}
	return out
}

// textOf returns the name that a plain namespace was attached with, or "" for a path or a pid.
func textOf(p ports.Port) string {
	if text := p.Target.Text; !runtime.IsEngineID(p.ID) && !strings.Contains(text, "/") && strings.Trim(text, "0123456789") != "" {
		return text
	}
	return ""
}
