package policies

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/cluster/calls"
	"weave.example/weave/peer"
	"weave.example/weave/stack/policy"
)

// How long other hosts have to confirm a policy, and a new container. This host enforces both anyway.
const policyWait, endpointWait = 5 * time.Second, time.Second

// confirmChange returns once a change has reached the host.
var confirmChange = api.Op[change, confirmation]{Method: "policy.confirm"}

// change identifies a policy, or a state of a host's endpoints. A later one confirms it too.
type change struct {
	Policy      uint64 // the Version of its document, or 0
	Origin      string // the host's peer name
	Incarnation uint64
	Endpoints   uint64 // their version in that incarnation, or 0
}

type confirmation struct {
	Fault string // why the host does not enforce the policy
}

// errUnenforced stands for a confirmation with a Fault.
var errUnenforced = errors.New("does not enforce the policy")

// UseCalls lets the loop ask other hosts. It must be called once c reads their replies, and before an operation is served.
func (l *Enforcer) UseCalls(c *calls.Calls) { l.calls.Store(c) }

// confirmations is the state for asking whether a change is in force, and for answering that.
type confirmations struct {
	calls atomic.Pointer[calls.Calls]

	waiting []func() (ended bool) // the loop calls each after every step

	spreading sync.Mutex // one round serves all containers that wait for it
	spreadTo  uint64     // the version of this host's endpoints in the last round
	laggards  laggards
}

// confirm implements confirmChange.
func (l *Enforcer) confirm(ctx context.Context, c change) (reply confirmation, err error) {
	origin, err := peer.ParseName(c.Origin)
	if err != nil {
		return reply, api.Invalid(err.Error())
	}
	arrived := make(chan confirmation, 1)
	ended := func() bool {
		held := l.core.Held(origin)
		has := l.core.Document().Version >= c.Policy && (c.Endpoints == 0 || held.Incarnation == c.Incarnation && held.Version >= c.Endpoints)
		has = has && l.writing.done == nil
		if has {
			arrived <- confirmation{Fault: l.trouble()}
		}
		return has || ctx.Err() != nil
	}
	if _, err := l.ask(ctx, inspection(func() { l.waiting = append(l.waiting, ended) })); err != nil {
		return reply, err
	}
	select {
	case reply = <-arrived:
		return reply, nil
	case <-ctx.Done():
		return reply, ctx.Err()
	}
}

// askOne asks a host to confirm a change, and returns why it has not.
func (l *Enforcer) askOne(ctx context.Context, host peer.Name, c change) error {
	c.Origin = l.Name.String()
	reply, err := calls.Ask(ctx, l.calls.Load(), host, confirmChange, c)
	if err == nil && reply.Fault != "" {
		return fmt.Errorf("%w: %s", errUnenforced, reply.Fault)
	}
	return err
}

// askAll asks hosts to confirm a change, and returns why each of the others has not within a time.
func (l *Enforcer) askAll(ctx context.Context, hosts map[peer.Name]string, c change, within time.Duration) map[peer.Name]error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	var mu sync.Mutex
	var all sync.WaitGroup
	failed := map[peer.Name]error{}
	for host := range hosts {
		all.Go(func() {
			if err := l.askOne(ctx, host, c); err != nil {
				mu.Lock()
				defer mu.Unlock()
				failed[host] = err
			}
		})
	}
	all.Wait()
	return failed
}

// spread puts this host's endpoints in force. Under a policy it then waits for the other hosts. Two new containers could otherwise talk
// while each host knows only its own, and the other host would deny a first packet that the rules allow.
func (l *Enforcer) spread(ctx context.Context) error {
	r, err := l.ask(ctx, catchUp{})
	if err != nil || !r.guarded || l.calls.Load() == nil {
		return err
	}
	l.spreading.Lock()
	defer l.spreading.Unlock()
	if r.endpoints.Version <= l.spreadTo {
		return nil
	}
	if r, err = l.ask(ctx, catchUp{}); err != nil { // with the containers that have come meanwhile
		return err
	}
	l.awaitOthers(ctx, change{Incarnation: r.endpoints.Incarnation, Endpoints: r.endpoints.Version})
	if _, err = l.ask(ctx, catchUp{}); err == nil { // they may have announced that an earlier holder of the address has gone
		l.spreadTo = r.endpoints.Version
	}
	return err
}

// awaitOthers gives the other hosts endpointWait to confirm this host's endpoints. A host that lets the time pass is not awaited again
// until it has answered.
func (l *Enforcer) awaitOthers(ctx context.Context, c change) {
	hosts := l.Hosts()
	delete(hosts, l.Name)
	l.laggards.omit(hosts)
	for host, err := range l.askAll(ctx, hosts, c, endpointWait) {
		l.log.Debug("a host has not confirmed a new container", "host", host, "err", err)
		if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil { // otherwise the host has not had its time
			l.laggards.add(host, func(ctx context.Context) error { return l.askOne(ctx, host, c) })
		}
	}
}

// unconfirmed returns a warning for each host that does not confirm a policy, including this one.
func (l *Enforcer) unconfirmed(ctx context.Context, d policy.Document) (warnings []string) {
	hosts := l.Hosts()
	var fault string
	if _, err := l.ask(ctx, inspection(func() {
		for k := range l.Table.All() { // a host that is down may have containers, and own no addresses
			if l.remote(k) {
				hosts[k.Origin] = l.Table.Nickname(k.Origin)
			}
		}
		fault = l.trouble()
	})); err != nil {
		return nil // the caller has left
	}
	if fault != "" {
		delete(hosts, l.Name)
		warnings = append(warnings, "the policy is not enforced on this host yet: "+fault)
	}
	for host, err := range l.askAll(ctx, hosts, change{Policy: d.Version}, policyWait) {
		name, why := cmp.Or(hosts[host], host.String()), err.Error()
		if errors.Is(err, errUnenforced) {
			warnings = append(warnings, name+" "+why)
			continue
		}
		if errors.Is(err, context.DeadlineExceeded) {
			why = fmt.Sprintf("has not answered within %v", policyWait)
		}
		why = strings.TrimPrefix(strings.TrimPrefix(why, name+" "), host.String()+" ") // errors of calls begin with either
		warnings = append(warnings, fmt.Sprintf("%s has not confirmed the change, and may still apply the policy before: it %s", name, why))
	}
	slices.Sort(warnings)
	return warnings
}
