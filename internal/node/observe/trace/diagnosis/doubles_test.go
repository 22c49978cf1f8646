package diagnosis

import (
	"net/netip"
	"testing"

	"weave.example/weave/internal/api"
)

func TestDoubles(t *testing.T) {
	recent := func(f *Facts) { f.Doubles[0].Recent = true }
	for _, c := range []struct {
		name    string
		changes []change
		want    api.Cause
	}{
		{"the probe passes by chance", nil, api.CauseDuplicateAddress},
		{"both holders answer", []change{twin}, api.CauseDuplicateAddress},
		{"a move", []change{recent}, api.CauseNone},
		{"a recent one loses the probe", []change{recent, lostAt(onTheWay)}, api.CauseDuplicateAddress},
		{"another network", []change{func(f *Facts) { f.Doubles[0].Segment = 7 }}, api.CauseNone},
	} {
		f := working()
		at := []netip.Addr{f.To.Address.Addr()}
		f.Doubles = []api.Double{{Addresses: at, Holders: []api.DoubleHolder{{Addresses: at}, {Addresses: at}}}}
		for _, apply := range c.changes {
			apply(&f)
		}
		if v := Explain(f).Verdict; v.Cause != c.want || v.Disagreement != "" {
			t.Errorf("%s: got %+v, want %s", c.name, v, c.want)
		}
	}
}
