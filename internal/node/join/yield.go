package join

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"weave.example/weave/dns/single"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/join/compare"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/view/render"
	"weave.example/weave/peer"
	"weave.example/weave/peer/clients"
	"weave.example/weave/runtime/networks"
	"weave.example/weave/stack/filter"
)

// renewTime limits the wait for the new addresses of all containers.
const renewTime = 30 * time.Second

const textPolicy = "this host's policy has given way to the network, and no longer applies. It is kept in "

// plan compares this host with a network.
func (e *Entry) plan(ctx context.Context, s *Sight, terms Terms) compare.Plan {
	own := compare.Newcomer{
		Host: e.List(ctx), Self: e.Mesh.View.Load().Self.Name, Networks: e.Catalogue.List(), Clients: e.Clients.All(),
		Claims: e.Singles.Claims().Own, Secrets: peer.IDsOf(e.Secrets.ForClients()), OldRange: terms.OldRange, Returns: terms.Returns,
		Lowest: e.Lowest(),
	}
	if e.Addresses != nil {
		held, _ := e.Addresses.Holdings(ctx) // fails only when ctx ends
		own.Tickets = map[netip.Addr]netip.Addr{}
		for _, h := range held {
			own.Tickets[h.Address().Addr()] = h.CIDR.Addr()
		}
	}
	if e.Names != nil {
		own.Domain = string(e.Names.Cfg.Domain)
	}
	// Without an invitation or a ring of its own, it may be a member that has lost its state.
	own.Stranger = terms.Invited && !terms.Returns || !terms.Invited && !s.hasShare(own.Self) && e.Addresses != nil && e.Addresses.View().HasRing
	return compare.Compare(own, s.Network)
}

// Check returns an error if this host's containers conflict with a network, or would lose their policy. It names both, because --force
// accepts both.
func (e *Entry) Check(ctx context.Context, s *Sight, terms Terms) error {
	return errors.Join(e.checkContainers(ctx, s, terms), e.checkPolicy(ctx, s))
}

// checkContainers returns an error that names this host's containers which conflict with a network, and the commands that stop them.
func (e *Entry) checkContainers(ctx context.Context, s *Sight, terms Terms) error {
	var conflicts, commands []string
	for _, c := range e.plan(ctx, s, terms).Interfaces {
		if c.ID != api.HostOwner {
			conflicts = append(conflicts, render.OneLine(fmt.Sprintf("%s, in the network %s: %s", compare.Label(c.Interface), c.Network, c.Reason)))
			commands = append(commands, render.OneLine(e.StopCommand(c.Interface)))
		}
	}
	if len(conflicts) == 0 {
		return nil
	}
	indented := func(lines []string) string {
		slices.Sort(lines)
		return "\n  " + strings.Join(slices.Compact(lines), "\n  ") + "\n"
	}
	return api.Invalid("containers of this host conflict with it:" + indented(conflicts) +
		"The invitation is still valid. Stop or remove them with these commands, and join again:" + indented(commands) +
		"Or join with --force: these containers then get other addresses or are cut off, and the network's stay as they are.")
}

// enter yields to a network and opens the door. s is nil if this host has no state.
func (e *Entry) enter(ctx context.Context, s *Sight, terms Terms) (err error) {
	var stopping bool
	e.locked(func() {
		stopping = e.stopping
		e.entering = !stopping
	})
	if stopping {
		<-ctx.Done()
		return ctx.Err()
	}
	defer e.locked(func() { e.entering = false })
	var conflicts []compare.Conflict
	if s != nil {
		if conflicts, err = e.yield(ctx, s, terms); err != nil {
			return err
		}
	}
	if err := cluster.CommitJoin(e.Store); err != nil { // also writes what the cores have kept in memory
		return err
	}
	if err := e.Door.Open(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, renewTime)
	defer cancel()
	for _, c := range conflicts {
		e.note(e.settle(ctx, c))
	}
	return nil
}

// settle gives a withdrawn interface another address if that is all it needs, and describes the outcome.
func (h *Host) settle(ctx context.Context, c compare.Conflict) string {
	who := compare.Label(c.Interface)
	remedy := "'weave status' says what to do"
	if c.Movable {
		got, err := h.Renew(ctx, c.ID, c.Segment)
		if err == nil {
			return fmt.Sprintf("%s now has the address %v, because %s", who, got.Addr(), c.Reason)
		}
		remedy = err.Error()
	}
	return fmt.Sprintf("%s is cut off from the network %s, because %s; %s", who, c.Network, c.Reason, remedy)
}

// yield replaces each kind of replicated state by the network's, and returns the interfaces that it has withdrawn. It may be repeated.
func (e *Entry) yield(ctx context.Context, s *Sight, terms Terms) ([]compare.Conflict, error) {
	if e.Addresses != nil { // first: without space of its own, the host gives no container an address that the plan lacks
		if err := e.Addresses.Yield(ctx, s.ring.Ring(), s.members); err != nil {
			return nil, fmt.Errorf("take the network's ring: %w", err)
		}
		if err := e.Addresses.Flush(ctx); err != nil { // a withdrawal needs the holding, which says whether the user chose the address
			return nil, err
		}
	}
	var withdrawn []compare.Conflict
	for _, steps := range [][]func(context.Context, *Sight, compare.Plan) error{
		{e.yieldNames, e.yieldInterfaces, e.yieldClients, e.yieldHoldings},
		// The second plan has the containers that have started meanwhile with an address that they held already.
		{e.yieldInterfaces, e.yieldClients, e.yieldNetworks, e.barNames, e.yieldPolicy},
	} {
		plan, err := e.closedPlan(ctx, s, terms)
		if err != nil {
			return nil, err
		}
		for _, step := range steps {
			if err := step(ctx, s, plan); err != nil {
				return nil, err
			}
		}
		withdrawn = append(withdrawn, plan.Interfaces...)
	}
	_, err := e.Secrets.CancelInvitations(ctx) // they were not meant for this network
	return withdrawn, err
}

// closedPlan returns a plan that has all containers of the networks that it drops. No other can start in those.
func (e *Entry) closedPlan(ctx context.Context, s *Sight, terms Terms) (compare.Plan, error) {
	for {
		plan := e.plan(ctx, s, terms)
		complete := true
		for _, n := range plan.Networks {
			refusal := fmt.Sprintf("this host gave up its network %s when it joined other hosts, because %s; see 'weave status'", n.What.Name, n.Reason)
			if e.CloseNetwork(n.What, api.Invalid(refusal)) {
				complete = false
			}
		}
		if complete || e.Addresses == nil {
			return plan, nil
		}
		if err := e.Addresses.Flush(ctx); err != nil {
			return plan, err
		}
	}
}

func (e *Entry) yieldNames(ctx context.Context, s *Sight, plan compare.Plan) error {
	if e.Names == nil {
		return nil
	}
	for _, n := range plan.Names {
		if err := errors.Join(e.DropName(ctx, n.What), e.Names.Unregister(ctx, n.What.Owner, n.What.Name, n.What.Address)); err != nil {
			return fmt.Errorf("remove the name %s: %w", n.What.Name, err)
		}
		e.note(fmt.Sprintf("this host's name or import %s is removed, because %s", n.What.Name, n.Reason))
	}
	r, err := e.Singles.Call(ctx, single.Yield{Theirs: s.claims, Copies: plan.Copies})
	if err != nil {
		return err
	}
	return r.Err
}

func (e *Entry) yieldInterfaces(ctx context.Context, _ *Sight, plan compare.Plan) error {
	for _, c := range plan.Interfaces {
		if err := e.Withdraw(ctx, c.ID, c.Segment, c.Reason); err != nil {
			return fmt.Errorf("take %s off the network %s: %w", compare.Label(c.Interface), c.Network, err)
		}
	}
	return e.ReleaseIdle(ctx, plan.Taken)
}

func (e *Entry) yieldClients(ctx context.Context, s *Sight, plan compare.Plan) error {
	in := clients.Yield{Theirs: s.clients}
	for _, c := range plan.Clients {
		in.Drop = append(in.Drop, c.What.ID)
		e.note(fmt.Sprintf("this host's client %s is removed, because %s; 'weave client add' makes a new file for it", c.What.Name, c.Reason))
	}
	for _, c := range e.Clients.All() {
		if s.clients[c.ID] == nil && !slices.Contains(in.Drop, c.ID) {
			e.note(fmt.Sprintf("this host's client %s can now reach the network; 'weave client remove %[1]s' ends that", c.Name))
		}
	}
	return e.Clients.Yield(ctx, in)
}

// yieldHoldings frees the remaining addresses that the network uses too. They are on no interface of weave: scripts have
// allocated them, or requests that are under way. It returns once those requests have their interfaces, or must take addresses anew.
func (e *Entry) yieldHoldings(ctx context.Context, s *Sight, _ compare.Plan) error {
	if e.Addresses == nil {
		return nil
	}
	held, err := e.Addresses.Holdings(ctx)
	if err != nil {
		return err
	}
	for _, h := range held {
		if _, used := s.ring.User(h.CIDR.Addr()); !used || h.Address() != h.CIDR { // a ticket becomes a loan
			continue
		}
		if err := e.Addresses.Free(ctx, h.OwnerID, h.CIDR.Addr()); err != nil {
			return err
		}
		e.note(fmt.Sprintf("%s no longer holds %v, because the network uses that address", h.OwnerID, h.CIDR.Addr()))
	}
	return e.Addresses.Flush(ctx)
}

func (e *Entry) yieldNetworks(ctx context.Context, s *Sight, plan compare.Plan) error {
	in := networks.Yield{Theirs: s.networks}
	for _, n := range plan.Networks {
		in.Drop = slices.Concat(in.Drop, []string{n.What.ID}, n.What.Aliases)
		e.note(fmt.Sprintf("this host's network %s is removed, because %s", n.What.Name, n.Reason))
	}
	for _, id := range in.Drop {
		if err := addresses.Abandon(e.Store, id); err != nil {
			return err
		}
	}
	if _, err := e.Catalogue.Call(ctx, in); err != nil {
		return err
	}
	return e.Follow(ctx)
}

// barNames keeps the network's names from all containers of this host's past, since stopped ones do not tell theirs.
func (e *Entry) barNames(ctx context.Context, _ *Sight, plan compare.Plan) error {
	if e.Names == nil || !plan.Stranger {
		return nil
	}
	var scopes []names.Scope
	for _, n := range e.Catalogue.List() { // it has the network's segments by now
		if n.Segment != 0 {
			scopes = append(scopes, names.Scope{Subnets: n.Prefixes(), Names: plan.TakenNames(n.Segment)})
		}
	}
	return e.Names.Bar(ctx, e.Known(), append(scopes, names.Scope{Names: plan.TakenNames(0)}))
}

func (e *Entry) yieldPolicy(ctx context.Context, s *Sight, _ compare.Plan) error {
	own, err := e.Policy.PolicyStatus(ctx)
	if err != nil {
		return err
	}
	if theirs, _ := filter.Source(s.policy.Text); own.Text != "" && own.Text != theirs {
		path := filepath.Join(e.Dir, "policy-before-join-"+time.Now().UTC().Format("20060102-150405")+".txt")
		if err := fileutil.Replace(path, own.Text, 0o600); err != nil {
			return fmt.Errorf("keep this host's policy: %w", err)
		}
		e.locked(func() { e.policy = path })
		e.note(textPolicy + path)
	}
	return e.Policy.Yield(ctx, s.policy)
}
