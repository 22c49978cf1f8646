package diagnosis

import (
	"slices"

	"weave.example/weave/internal/api"
)

// doubles adds a step for each IP or MAC address that an end shares. Frames then go to the holder that has spoken last, so the probe may
// stop anywhere, or pass by chance. A recent double counts only if the probe is lost between the ends.
func (t *tracing) doubles() {
	const anywhere = arrived<<1 - 1
	lost := t.stage()&(beforeDestination|onTheWayBack) != 0
	for _, d := range t.Doubles {
		if (t.From.holds(d) || t.To.holds(d)) && (lost || !d.Recent) {
			t.fail("address", api.Computed, finding{api.CauseDuplicateAddress, anywhere, d.Fault(), d.Remedy()})
			t.doubled = append(t.doubled, d.Addresses...)
		}
	}
}

// holds reports whether a double affects the end's address.
func (e End) holds(d api.Double) bool {
	has := func(h api.DoubleHolder) bool { return slices.Contains(h.Addresses, e.Address.Addr()) }
	return e.Segment == d.Segment && slices.ContainsFunc(d.Holders, has)
}
