package policies

import (
	"maps"
	"slices"
	"time"

	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/stack/filter"
)

// claims is the state for the label filter.LabelFrom. A host enforces the claims of its own containers. Those of other hosts only explain.
type claims struct {
	holders map[members.Key]filter.Claim // of all hosts
	inForce map[filter.Claim]bool
	all     *filter.Document // see explained; nil if it is out of date
}

// noteClaim records the claim of a changed endpoint, and reports whether this host must begin to enforce it.
func (l *Enforcer) noteClaim(k members.Key, e filter.Endpoint) (missing bool) {
	c := e.Claim(filter.LabelFrom)
	if c.Value == "" || len(e.Addrs) == 0 {
		delete(l.claims.holders, k)
		return false
	}
	if l.claims.holders == nil {
		l.claims.holders = map[members.Key]filter.Claim{}
	}
	if l.claims.holders[k] != c {
		l.claims.holders[k] = c
		l.claims.all = nil
	}
	return k.Origin == l.Name && !l.claims.inForce[c]
}

// ownClaims returns the claims of this host's containers. Those of stopped ones count, so that their rules stand before they start again.
func (l *Enforcer) ownClaims() map[filter.Claim]bool {
	own := map[filter.Claim]bool{}
	for k, c := range l.claims.holders {
		if k.Origin == l.Name {
			own[c] = true
		}
	}
	for _, c := range l.Ends.Recorded(filter.LabelFrom) {
		own[c] = true
	}
	return own
}

// claimsDelay is how long the rules of a removed container may stay. They match nothing, and its successor often has the same.
const claimsDelay = 3 * time.Second

// dropClaimsLater schedules dropClaims. It is due at once if the kernel refuses the rules, because that closes the bridge.
func (l *Enforcer) dropClaimsLater() {
	switch {
	case len(l.claims.inForce) == 0:
	case l.fault != "":
		l.due.claims = time.Now()
	case l.due.claims.IsZero():
		l.due.claims = time.Now().Add(claimsDelay)
	}
}

// dropClaims removes the rules of the containers that have gone.
func (l *Enforcer) dropClaims() {
	l.due.claims = time.Time{}
	if !maps.Equal(l.claims.inForce, l.ownClaims()) {
		l.applyDocument()
	}
}

// explained returns the rules that a connection must pass on all hosts together, or nil.
func (l *Enforcer) explained() *filter.Document {
	if len(l.claims.holders) == 0 {
		return l.doc
	}
	if l.claims.all == nil {
		all := slices.AppendSeq(slices.Collect(maps.Values(l.claims.holders)), maps.Keys(l.claims.inForce))
		doc := l.parsed.WithClaims(all).WithSites(l.sites)
		l.claims.all = l.barUncovered(doc.WithAllowed(doc.Allowed(l.allowedHolders())))
	}
	return l.claims.all
}
