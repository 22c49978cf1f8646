package addresses

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"testing"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/store"
	"weave.example/weave/ipam"
)

func TestRepliesOnASlowDisk(t *testing.T) {
	slow := fmt.Errorf("weave.db: %w: see dmesg", store.ErrSlow)
	expired, cancel := context.WithDeadline(t.Context(), time.Time{})
	defer cancel()
	for name, c := range map[string]struct {
		reply ipam.Reply
		text  string
		kind  api.Kind
		slow  bool
	}{
		"granted":   {ipam.Reply{CIDRs: []netip.Prefix{netip.MustParsePrefix("10.32.0.1/12")}}, slow.Error(), api.KindInvalid, true},
		"listed":    {ipam.Reply{Holdings: []ipam.Holding{{}}}, "<nil>", api.KindFailed, false},
		"taken":     {ipam.Reply{Fault: "in use", Taken: true}, "in use", api.KindInvalid, false},
		"cancelled": {ipam.Reply{Fault: ipam.ErrCancelled}, string(ipam.ErrCancelled), api.KindCancelled, false},
		"timed out": {ipam.Reply{Fault: ipam.ErrCancelled, Text: "no quorum"}, "no quorum", api.KindUnavailable, false},
	} {
		r := refuse(reply{Reply: c.reply}, slow)
		if err := r.failure(expired); fmt.Sprint(err) != c.text || api.KindOf(err) != c.kind || errors.Is(err, store.ErrSlow) != c.slow || r.CIDRs != nil {
			t.Errorf("%s: got %v and %v of kind %d, want %+v", name, r.CIDRs, err, api.KindOf(err), c)
		}
	}
}

func TestRequestsWrapTheStoresError(t *testing.T) {
	l, st := newStoredLoop(t)
	held := netip.MustParsePrefix("10.32.0.8/12")
	if err := l.Claim(t.Context(), "d", held, false); err != nil {
		t.Fatal(err)
	}
	st.Close()
	cause, p := st.Put("key", nil), netip.MustParsePrefix("10.32.0.9/12")
	fill := func(at inventory.Place) error {
		_, err := l.Fill(t.Context(), "c", inventory.Places{at})
		return err
	}
	var fresh inventory.Place
	fresh.Allocate = true
	for name, err := range map[string]error{
		"Fill": fill(fresh), "Claim": l.Claim(t.Context(), "d", p, false), "Free": l.Free(t.Context(), "d", held.Addr()),
	} {
		if err == nil || !errors.Is(err, errors.Unwrap(cause)) || err.Error() != cause.Error() || api.KindOf(err) != api.KindInvalid {
			t.Errorf("%s: got %v of kind %d, want %v", name, err, api.KindOf(err), cause)
		}
	}
	if left, _ := l.Holdings(t.Context()); len(left) > 0 {
		t.Errorf("the failed requests have left %v", left)
	}
}
