package join

import (
	"context"
	"errors"
	"fmt"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/part"
)

// An Invitation is an invitation that this host is using. Its methods accept nil, which stands for none.
type Invitation struct {
	Terms
	sight     *Sight
	addresses config.AddressConfig // with the network's range
	checked   chan struct{}        // closed once this host may connect
	failure   error
}

// Checked returns cluster.Later.Checked.
func (j *Invitation) Checked() <-chan struct{} {
	if j == nil {
		return nil
	}
	return j.checked
}

// ChangesRange reports whether this host takes another range from the network.
func (j *Invitation) ChangesRange() bool { return j != nil && j.OldRange.IsValid() }

// Failure returns why the join has ended the daemon, or nil.
func (j *Invitation) Failure() error {
	if j == nil {
		return nil
	}
	return j.failure
}

func cannotJoin(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("cannot join the network: %w", err)
}

// Redeem begins a join in the part p. It returns nil if this host has used the invitation before.
func Redeem(ctx context.Context, d *part.Daemon, memory *cluster.Memory, p *part.Part) (*Invitation, error) {
	if memory.Joined(d.Store, &d.Cfg) {
		return nil, nil
	}
	pass, err := memory.Redeem(ctx, d.Cfg)
	if err != nil {
		return nil, cannotJoin(err)
	}
	depth := Whole
	if d.Found.Absent || d.Cfg.ForceJoin {
		depth = RangeOnly
	}
	j, err := visit(ctx, d, memory, pass, depth)
	d.Found = &part.Checkpoint{Records: append(d.Found.Records, cluster.Self(d.Store)...)} // the invitation is now for this key alone
	if err != nil {
		return nil, cannotJoin(err)
	}
	if err := checkRoutes(j.addresses); err != nil {
		return nil, cannotJoin(err)
	}
	d.Cfg.Addresses = j.addresses
	p.Close = func() { _ = cluster.AbortJoin(d.Store) } // the next start reports a failure
	return j, memory.BeginJoin(d.Store, &d.Cfg, pass, j.Returns, d.Found.Records)
}

// visit looks at the network that has granted a pass.
func visit(ctx context.Context, d *part.Daemon, memory *cluster.Memory, pass cluster.Pass, depth Depth) (*Invitation, error) {
	j := &Invitation{Terms: Terms{Invited: true}, checked: make(chan struct{})}
	err := memory.Visit(ctx, d.Store, d.Cfg, pass, func(ctx context.Context, link cluster.Link) (err error) {
		j.sight, err = Look(ctx, link, d.Identity, depth)
		return err
	})
	if err != nil {
		return nil, err
	}
	j.Returns = j.sight.Includes(d.Name, cluster.Known(d.Store, d.Cfg))
	theirs := j.sight.Addresses.Range()
	if j.addresses, err = d.Cfg.Addresses.InRange(theirs); err != nil {
		return nil, err
	}
	switch own := j.addresses.Range; {
	case own != d.Cfg.Addresses.Range:
		j.OldRange = d.Cfg.Addresses.Range
	case own != theirs && own.Overlaps(theirs):
		return nil, fmt.Errorf("it has the range %v and this host %v, so both would give out the same addresses: join with --ipalloc-range %[1]v", theirs, own)
	}
	return j, nil
}

// checkRoutes refuses a range that the user has not chosen if it overlaps a route of the host.
func checkRoutes(c config.AddressConfig) error {
	if route, _ := config.OverlappingRoute(c.Range); route != "" && c.Unchosen {
		return fmt.Errorf("its range %v overlaps with existing route %s on host: remove that route, or accept it with --ipalloc-range %[1]v", c.Range, route)
	}
	return nil
}

// checkJoin implements api.CheckJoin.
func (ps *Parts) checkJoin(ctx context.Context, q api.JoinRequest) error {
	if len(ps.cluster.Mesh.View.Load().Peers) > 1 { // they would take the visit for a clone
		return nil
	}
	cfg := ps.Cfg
	cfg.Invitation = q.Invitation
	if ps.cluster.Memory.Joined(ps.Store, &cfg) {
		return nil
	}
	pass, err := ps.cluster.Memory.Redeem(ctx, cfg)
	if err != nil {
		return err
	}
	j, err := visit(ctx, ps.Daemon, ps.cluster.Memory, pass, Whole)
	if err != nil {
		return err
	}
	return errors.Join(checkRoutes(j.addresses), ps.Entry.Check(ctx, j.sight, j.Terms))
}

// completeJoin connects this host, unless its containers conflict with the network.
func (ps *Parts) completeJoin(ctx context.Context) error {
	j := ps.invited
	if !ps.Cfg.ForceJoin {
		if err := ps.Entry.Check(ctx, j.sight, j.Terms); err != nil {
			return err
		}
	}
	j.sight = nil
	close(j.checked)
	return ps.Entry.Join(ctx, j.Terms, ps.HasPast())
}
