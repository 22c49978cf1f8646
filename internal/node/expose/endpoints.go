package expose

import (
	"weave.example/weave/internal/node/containers"
	"weave.example/weave/stack/policy"
)

// Count implements policies.Endpoints. It does not count the host itself.
func (e *Exposure) Count() int { return e.Containers.Count() }

// Endpoints implements policies.Endpoints. It includes the host if that is exposed.
func (e *Exposure) Endpoints() []policy.Endpoint {
	out := e.Containers.Endpoints()
	if len(e.Exposed()) > 0 {
		out = append(out, e.Endpoint(Ident))
	}
	return out
}

// Endpoint implements policies.Endpoints.
func (e *Exposure) Endpoint(ownerID string) policy.Endpoint {
	if ownerID != Ident {
		return e.Containers.Endpoint(ownerID)
	}
	return policy.Endpoint{ID: ownerID, Names: e.Names.Of(ownerID), Addrs: containers.SortedAddrs(e.Exposed())}
}
