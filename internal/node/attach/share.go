package attach

import (
	"context"
	"net/netip"

	"weave.example/weave/runtime"
)

// Share makes a container a member of the endpoint of an owner, whose namespace it has joined. It takes the sequence without addresses and
// without wiring, once for each of the owner's interfaces. The Roster must know the container already. The container's names then stand
// for the named addresses alone, unless it is attached in its own right.
func (w *Ways) Share(ctx context.Context, c runtime.Container, owner string, named []netip.Prefix, late bool) error {
	record, _ := w.Records.Get(c.ID)
	attached := len(record.Places) > 0
	var names []string
	if c.Name != c.ID { // otherwise it is not known yet
		names = w.Naming.Of(c)
	}
	if !attached {
		w.Naming.Confine(ctx, c.ID, names, named)
	}
	for _, p := range w.Ports.Of(owner) {
		r := Request{Request: requestOf(p, owner), Container: &c, Names: names, Late: late}
		r.Addresses = runtime.Remove(p.Addresses, runtime.Remove(p.Addresses, named))
		r.NoNames = attached || len(r.Addresses) == 0
		if err := w.complete(ctx, r, w.stillThere(p)); err != nil {
			return err
		}
	}
	return nil
}
