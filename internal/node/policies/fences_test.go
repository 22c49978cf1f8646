package policies

import (
	"context"
	"errors"
	"net/netip"
	"testing"
	"time"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/policy"
)

// oneSpace is a host with one attached namespace, whose fence cannot be written while err is set.
type oneSpace struct {
	noEndpoints
	fence runtime.Fence
	err   error
}

var spaceAddress = netip.MustParsePrefix("10.32.0.2/12")

func (*oneSpace) Attachments(string) []runtime.Attachment {
	a := runtime.Attachment{Addresses: []netip.Prefix{spaceAddress}}
	a.Target.ID.Inode = 1
	return []runtime.Attachment{a}
}

func (s *oneSpace) Fence(_ context.Context, _ runtime.Attachment, f runtime.Fence) error {
	if s.err == nil {
		s.fence = f
	}
	return s.err
}

// A fence that cannot be written or removed is tried again. That is a problem, unless its namespace is out of reach.
func TestFencesAreRetried(t *testing.T) {
	ends := &oneSpace{}
	l := userLoop()
	l.Ends = ends
	l.writing.turn = time.Minute
	l.feed(time.Now(), policy.Changed{Endpoints: []policy.Endpoint{{ID: "db", Addrs: []netip.Addr{spaceAddress.Addr()}}}})
	for _, c := range []struct {
		text     string
		err      error
		problems int
	}{
		{"deny * -> 192.0.2.1\ndefault allow", netlink.ErrNoTarget, 0},
		{"", errors.New("busy"), 1},
		{"deny * -> 192.0.2.1\ndefault allow", errors.New("busy"), 1},
		{filter.Audited("deny * -> 192.0.2.1\ndefault allow"), netlink.ErrNoTarget, 0},
	} {
		wasOpen := ends.fence.Open()
		ends.err = c.err
		l.core.Step(time.Now(), policy.Set{Text: c.text})
		l.applyDocument()
		for range 2 {
			l.beginFences()
			if got := *l.unfenced.Load(); len(got) != c.problems || l.due.fence.IsZero() {
				t.Errorf("%q with %v: the problems are %q, and the retry is due at %v", c.text, c.err, got, l.due.fence)
			}
			l.retryFences()
		}
		ends.err = nil
		l.beginFences()
		if got := *l.unfenced.Load(); len(got) > 0 || ends.fence.Open() == wasOpen {
			t.Errorf("%q after %v: the problems are %q, and the fence is %v", c.text, c.err, got, ends.fence)
		}
	}
}
