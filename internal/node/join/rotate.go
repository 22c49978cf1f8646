package join

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/cluster/calls"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/peer"
)

const (
	askers      = 64              // hosts that are asked at once
	recordsTime = 8 * time.Second // for all hosts to publish a change of their passwords
	rotatePoll  = 20 * time.Millisecond

	textStays = "The old password stays. "
)

// rotate implements api.RotatePassword.
func (h *Hosts) rotate(ctx context.Context, q api.RotateRequest) (r api.Rotation, _ error) {
	spellings := peer.Spellings(cmp.Or(q.Password, rand.Text()))
	if len(spellings) == 0 {
		return r, api.Invalid("the password is blank")
	}
	next := peer.SecretOf(spellings[0])
	h.rotating.Lock()
	defer h.rotating.Unlock()
	if err := h.Secrets.CheckRotation(next); err != nil {
		return r, err
	}
	present := h.members()
	known := h.Mesh.View.Load().Absent
	absent, err := h.down(ctx)
	if err != nil {
		return r, err
	}
	if len(absent) > 0 && !q.Force {
		return r, api.Invalid("these hosts are absent, and would be locked out: " + api.Listed(absent) + "\n" + textStays +
			"Start them, run 'weave remove' for those that are gone, or use --force.")
	}
	ctx, cancel := context.WithTimeout(ctx, cluster.RotationTime)
	defer cancel()
	old, err := h.beginAll(ctx, next, q.Force)
	if err != nil {
		return r, api.Invalid(err.Error() + "\n" + textStays + "The next rotation also retires the unused new one.")
	}
	lacks := func(p *peer.PeerView) bool { return !slices.Contains(p.Secrets, next.ID) }
	lacking := h.await(ctx, lacks)
	late := h.nicknames(func(p *peer.PeerView) bool { return p.Ephemeral == 0 && lacks(p) })
	late = slices.Concat(late, droppedOut(present, h.members()), newlyAbsent(known, h.Mesh.View.Load().Absent))
	late = slices.Compact(slices.Sorted(slices.Values(late)))
	if len(late) > 0 && !q.Force {
		return r, api.Invalid("these hosts have not taken the new password: " + api.Listed(late) + "\n" + textStays + "Try again, or use --force.")
	}
	if ctx.Err() != nil {
		return r, api.Invalid("the hosts have taken too long.\n" + textStays + "Try again.")
	}
	ctx = context.WithoutCancel(ctx) // there is no way back
	if err := h.Secrets.EndRotation(ctx, old); err != nil {
		return r, err
	}
	if out := slices.Compact(slices.Sorted(slices.Values(slices.Concat(absent, late, lacking)))); len(out) > 0 {
		r.Warnings = api.Warnings{"these hosts are locked out until they join with a new invitation: " + api.Listed(out)}
	}
	if len(old) == 0 {
		r.Warnings = append(r.Warnings, "the network had that password already, so none is retired")
	}
	return h.confirm(ctx, next.ID, peer.IDsOf(old), r)
}

// droppedOut returns the nicknames of the lasting hosts that were reachable, and no longer are.
func droppedOut(was, now []*peer.PeerView) (names []string) {
	for _, p := range was {
		if p.Ephemeral == 0 && !slices.ContainsFunc(now, func(o *peer.PeerView) bool { return o.Name == p.Name }) {
			names = append(names, p.Nickname)
		}
	}
	return names
}

// newlyAbsent returns the nicknames of the lasting members that have become absent, including those that have only just joined.
func newlyAbsent(was, now []peer.Contact) (names []string) {
	for _, c := range now {
		same := func(o peer.Contact) bool { return o.Key == c.Key && o.Nickname == c.Nickname }
		if !c.Gone && c.Ephemeral == 0 && c.Nickname != "" && !slices.ContainsFunc(was, same) {
			names = append(names, c.Nickname)
		}
	}
	return names
}

// members returns the reachable hosts, without visitors.
func (h *Hosts) members() []*peer.PeerView {
	return slices.DeleteFunc(slices.Clone(h.Mesh.View.Load().Peers), (*peer.PeerView).Visitor)
}

// down returns the names of the lasting hosts that are not up.
func (h *Hosts) down(ctx context.Context) (names []string, _ error) {
	list, err := h.list(ctx)
	for _, host := range list.Hosts {
		if host.Missed() {
			names = append(names, host.Label())
		}
	}
	return names, err
}

// await waits a while until no reachable host is late, and returns the nicknames of those that still are. It also waits for a host
// that drops out meanwhile, which may only be replacing its connection.
func (h *Hosts) await(ctx context.Context, late func(*peer.PeerView) bool) []string {
	ctx, cancel := context.WithTimeout(ctx, recordsTime)
	defer cancel()
	was := h.members()
	wait.Until(ctx, rotatePoll, func() bool {
		now := h.members()
		return !slices.ContainsFunc(now, late) && len(droppedOut(was, now)) == 0
	})
	return h.nicknames(late)
}

// nicknames returns the sorted nicknames of the reachable hosts that match.
func (h *Hosts) nicknames(match func(*peer.PeerView) bool) (names []string) {
	for _, p := range h.members() {
		if match(p) {
			names = append(names, p.Nickname)
		}
	}
	slices.Sort(names)
	return names
}

// beginAll makes all reachable hosts accept next, and returns their other passwords. Of those that do not answer, it skips
// the ephemeral ones, and with force all. Each host answers once its guests have arrived, and those are asked next.
func (h *Hosts) beginAll(ctx context.Context, next peer.Secret, force bool) (old []peer.Secret, _ error) {
	asked := map[peer.Name]bool{}
	for {
		self := h.Mesh.View.Load().Self.Name
		peers := slices.DeleteFunc(h.members(), func(p *peer.PeerView) bool { return asked[p.Name] || p.Newcomer() && p.Name != self })
		if len(peers) == 0 {
			return old, nil
		}
		theirs, err := h.beginOn(ctx, peers, next, force)
		if err != nil {
			return nil, err
		}
		old = append(old, theirs...)
		for _, p := range peers {
			asked[p.Name] = true
		}
	}
}

// beginOn is one round of beginAll.
func (h *Hosts) beginOn(ctx context.Context, peers []*peer.PeerView, next peer.Secret, force bool) ([]peer.Secret, error) {
	old := make([][]peer.Secret, len(peers))
	var all errgroup.Group
	all.SetLimit(askers)
	for i, p := range peers {
		all.Go(func() error {
			keys, err := calls.Ask(ctx, h.Calls, p.Name, api.BeginRotation, next.PSK[:])
			if err == nil {
				old[i], err = peer.UnmarshalSecrets(keys)
			}
			if err != nil && (!force && p.Ephemeral == 0 || !calls.IsDown(err) && !p.Outdated) {
				return fmt.Errorf("add the new password on %s: %w", p.Nickname, err)
			}
			return nil
		})
	}
	err := all.Wait()
	return slices.Concat(old...), err
}

// begin implements api.BeginRotation.
func (h *Hosts) begin(ctx context.Context, key []byte) ([]byte, error) {
	next, _ := peer.UnmarshalSecrets(key)
	if len(next) != 1 {
		return nil, errors.New("the request holds no password")
	}
	old, err := h.Secrets.BeginRotation(ctx, calls.Caller(ctx), next[0])
	if err != nil {
		return nil, err
	}
	h.Secrets.AwaitGuests(ctx)
	return peer.MarshalSecrets(old), ctx.Err()
}

// confirm waits until the hosts that have the new password accept none of the old ones, and completes the reply. Another host's rotation
// may have added a further one by then.
func (h *Hosts) confirm(ctx context.Context, next peer.SecretID, old []peer.SecretID, r api.Rotation) (api.Rotation, error) {
	lax := func(p *peer.PeerView) bool { return len(p.Secrets) > 1 && slices.Contains(p.Secrets, next) }
	isOld := func(id peer.SecretID) bool { return slices.Contains(old, id) }
	if late := h.await(ctx, func(p *peer.PeerView) bool { return lax(p) && slices.ContainsFunc(p.Secrets, isOld) }); len(late) > 0 {
		return r, api.Invalid("these hosts still accept an old password: " + api.Listed(late) + "\n'weave status' there may say why.")
	}
	for _, p := range h.members() {
		if slices.Equal(p.Secrets, []peer.SecretID{next}) {
			r.Hosts++
		}
	}
	return r, nil
}
