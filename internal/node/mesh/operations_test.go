package mesh

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"testing"

	"weave.example/weave/internal/api"
)

// oneName resolves only the name "known".
type oneName struct{}

func (oneName) LookupNetIP(_ context.Context, _, host string) ([]netip.Addr, error) {
	if host != "known" {
		return nil, errors.New("no such host")
	}
	return []netip.Addr{netip.MustParseAddr("10.0.0.1")}, nil
}

func TestCheckTargets(t *testing.T) {
	good, bad := checkTargets(t.Context(), oneName{}, []string{"unknown", "known:99", "a:b:c", "[fd00::1]:6783", "fd00::2"})
	if want := []string{"known:99", "[fd00::1]:6783", "fd00::2"}; !slices.Equal(good, want) {
		t.Errorf("accepted %q, want %q", good, want)
	}
	const want = `cannot resolve peer "unknown": no such host` + "\n" + `invalid peer name "a:b:c", should be host[:port]`
	if api.KindOf(bad) != api.KindInvalid || bad.Error() != want {
		t.Errorf("refused with %#v, want %q", bad, want)
	}
}
