package attach

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"

	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
)

// maxUnwatched limits the records of stopped containers whose removal no engine may report.
const maxUnwatched = 1024

// A Releaser takes containers and namespaces off networks: first the interface, then its names, then its addresses.
type Releaser struct {
	Deps
	onRelease []func(endpoint string)
}

// openReleaser returns a Releaser, and deletes the records that nothing needs any more.
func openReleaser(parts Deps) *Releaser {
	rl := &Releaser{Deps: parts}
	for _, id := range rl.Records.IDs() {
		rl.forgetUnowned(id)
	}
	return rl
}

// OnRelease subscribes to the endpoints that engines give up. It must be called before any loop runs.
func (rl *Releaser) OnRelease(f func(endpoint string)) { rl.onRelease = append(rl.onRelease, f) }

// Detach takes addresses of the default network from a container or namespace. Its interface goes with the last one.
func (rl *Releaser) Detach(ctx context.Context, at inventory.Location, list []netip.Prefix) error {
	switch all := rl.Cfg.Addresses.Dual(list); {
	case at.Target.ID.IsZero(): // its namespace is gone
		rl.Ports.ForgetOwner(at.Owner)
		rl.Names.UnregisterAll(ctx, at.NameOwner)
	case len(all) > 0: // nil would mean all addresses
		if err := rl.Ports.Detach(ctx, at.Target, 0, all); err != nil {
			return ports.UserError(err)
		}
		rl.Names.UnregisterNames(ctx, at.NameOwner, all)
	}
	rl.Addresses.GiveBack(ctx, at.Owner, list)
	return nil
}

// Release removes an endpoint's port, if there is one, with its names and the addresses that it owns.
func (rl *Releaser) Release(ctx context.Context, endpoint string) error {
	for _, f := range rl.onRelease {
		f(endpoint)
	}
	p, err := rl.Ports.Release(ctx, endpoint)
	if err != nil || p.Endpoint.ID == "" {
		return err
	}
	return rl.Removed(ctx, p, false)
}

// Reap releases an owner's ports that have left their containers without notice; "" means all owners. It reports whether there were any.
func (rl *Releaser) Reap(ctx context.Context, owner string) (found bool, err error) {
	returned := rl.Ports.Returned(owner)
	for _, p := range returned {
		err = errors.Join(err, rl.Release(ctx, p.Endpoint.ID))
	}
	lost := rl.Ports.Lost(owner)
	for _, p := range lost {
		err = errors.Join(err, rl.Removed(ctx, p, true))
	}
	return len(returned)+len(lost) > 0, err
}

// Removed frees the names and addresses of a removed port. With a container's last port it frees the container's too.
func (rl *Releaser) Removed(ctx context.Context, p ports.Port, again bool) (err error) {
	rl.Networks.ReportUse()
	switch {
	case p.Unwired:
	case !rl.Ports.Has(p.OwnerID()):
		err = rl.releaseContainer(ctx, p.OwnerID(), again)
	default:
		rl.Names.UnregisterNames(ctx, p.OwnerID(), runtime.Remove(p.Addresses, ports.AddressesOf(rl.Ports.Of(p.OwnerID()))))
	}
	if p.Endpoint.OwnsAddresses {
		err = errors.Join(err, rl.Subnets.Free(ctx, p.Endpoint.Addresses...))
	}
	return err
}

// releaseContainer unregisters the names of an owner whose namespace is gone and releases its addresses. If again is set, the container may
// restart, and the allocator keeps the addresses for a while.
func (rl *Releaser) releaseContainer(ctx context.Context, owner string, again bool) error {
	rl.Names.UnregisterAll(ctx, owner)
	rl.forgetUnowned(owner)
	if len(rl.Records.Had(owner)) > 0 {
		rl.forgetOldest()
	}
	return rl.Addresses.Release(ctx, owner, again)
}

// Settle frees the addresses of engines' networks that no port uses.
func (rl *Releaser) Settle(ctx context.Context) error {
	rl.Networks.ReportUse()
	if rl.Subnets == nil {
		return nil
	}
	return rl.Subnets.FreeUnused(ctx)
}

// forgetUnowned deletes the record of a container without ports if no engine will report its removal, unless it has addresses to
// return to.
func (rl *Releaser) forgetUnowned(id string) {
	if r, _ := rl.Records.Get(id); r.Engine == "" && len(r.Places) == 0 && len(r.Had) == 0 && !rl.Ports.Has(id) {
		rl.Records.Delete(id)
	}
}

// forgetOldest enforces maxUnwatched.
func (rl *Releaser) forgetOldest() {
	joined := func(id string) int64 {
		r, _ := rl.Records.Get(id)
		return r.Joined
	}
	if ids := rl.Unwatched(); len(ids) > maxUnwatched {
		rl.Records.Delete(slices.MinFunc(ids, func(a, b string) int { return cmp.Compare(joined(a), joined(b)) }))
	}
}

// Unwatched returns the stopped containers that only a network plugin has reported.
func (rl *Releaser) Unwatched() []string {
	return slices.DeleteFunc(rl.Records.OfEngine(""), func(id string) bool { return rl.Ports.Has(id) || len(rl.Records.Had(id)) == 0 })
}

// OwnerOf returns the owner ID for a namespace's addresses: want, or the ID under which it is already attached. If the kernel has
// reused the inode number of a vanished namespace, OwnerOf first releases that one's resources.
func (rl *Releaser) OwnerOf(ctx context.Context, t runtime.Target, want string) (string, error) {
	gone, err := rl.Ports.ForgetReused(t, want)
	switch {
	case err != nil:
		return want, err
	case gone != "": // with the same owner ID, the new namespace must not inherit the addresses
		err = rl.releaseContainer(ctx, gone, gone != want)
	}
	held := rl.Ports.OwnerIn(t)
	if held == "" || runtime.IsEngineID(want) && !runtime.IsEngineID(held) {
		return want, err
	}
	return held, err
}

// Namespace finds a container's namespace at a path.
func (rl *Releaser) Namespace(ctx context.Context, path, owner string) (runtime.Target, error) {
	t, err := rl.Ports.Resolve(path)
	if err == nil {
		_, err = rl.OwnerOf(ctx, t, owner) // releases an earlier namespace with the same number
	}
	return t, ports.UserError(err)
}
