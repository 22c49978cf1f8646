package policies

import (
	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/policy"
)

// allowed is the state for the addresses that endpoints may use besides their own. They may be whole subnets, and so become part of the
// document, like the sites of clients.
type allowed struct {
	holders map[members.Key]bool
	base    *filter.Document    // the document without them
	sides   filter.AllowedSides // as in force
}

// note records a change of an endpoint, and reports whether that has or had allowed addresses.
func (a *allowed) note(k members.Key, e policy.Endpoint) bool {
	had := a.holders[k]
	if len(e.Allowed) == 0 || len(e.Addrs) == 0 {
		delete(a.holders, k)
		return had
	}
	if a.holders == nil {
		a.holders = map[members.Key]bool{}
	}
	a.holders[k] = true
	return true
}

// withAllowed returns a document with the present allowed addresses.
func (l *Enforcer) withAllowed(base *filter.Document) *filter.Document {
	l.allowed.base = base
	l.allowed.sides = l.allowedSides()
	return base.WithAllowed(l.allowed.sides)
}

func (l *Enforcer) allowedSides() filter.AllowedSides {
	return l.allowed.base.Allowed(l.allowedHolders())
}

func (l *Enforcer) allowedHolders() (holders []filter.Holder) {
	for k := range l.allowed.holders {
		e := l.Table.Get(k)
		holders = append(holders, filter.Holder{Endpoint: l.Table.ForFilter(k, e), Allowed: e.Allowed})
	}
	return holders
}
