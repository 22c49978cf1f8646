package inventory_test

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/nodetest"
	"weave.example/weave/runtime"
)

func TestStateOfEarlierRelease(t *testing.T) {
	nodetest.KeepsFields[inventory.Record](t, "container/", `"Had":`, `"Joined":`, `"Added":`, `"Extras":`)
}

// A change is saved and announced. Callers share no memory with a record.
func TestChanges(t *testing.T) {
	b := nodetest.NewBase(t)
	var heard []string
	b.Records.OnChange(func(id string) { heard = append(heard, id) })
	r := inventory.Record{Names: []string{"web"}}
	b.Records.Put("a", r)
	b.Records.Put("a", r)
	r.Names[0] = "put"
	got, _ := b.Records.Get("a")
	got.Names[0] = "got"
	for _, rs := range []*inventory.Records{b.Records, inventory.OpenRecords(b.Store)} {
		if got, _ := rs.Get("a"); !slices.Equal(got.Names, []string{"web"}) {
			t.Errorf("the names are %q, want web", got.Names)
		}
	}
	b.Records.Delete("a")
	b.Records.Delete("unknown")
	b.Records.SetPreview("endpoint", runtime.Container{})
	b.Records.SetHost([]inventory.HostInterface{{Segment: 3}})
	b.Records.SetHost([]inventory.HostInterface{{Segment: 3}})
	if want := []string{"a", "a", "endpoint", api.HostOwner}; !slices.Equal(heard, want) {
		t.Errorf("announced %q, want %q", heard, want)
	}
	if left := inventory.OpenRecords(b.Store).IDs(); len(left) > 0 {
		t.Errorf("%q are still saved", left)
	}
}

// A container keeps one address in each subnet.
func TestKeep(t *testing.T) {
	rs := nodetest.NewBase(t).Records
	for _, step := range []struct{ address, want string }{
		{"10.2.0.1/24", "[10.2.0.1/24]"},
		{"10.1.0.1/24", "[10.1.0.1/24 10.2.0.1/24]"},
		{"10.2.0.9/24", "[10.1.0.1/24 10.2.0.9/24]"},
	} {
		rs.Update("web", func(r *inventory.Record) { r.Keep([]netip.Prefix{netip.MustParsePrefix(step.address)}, time.Now()) })
		if got := fmt.Sprint(rs.Had("web")); got != step.want || len(rs.Kept()) != len(rs.Had("web")) {
			t.Errorf("after %s: got %s and %v, want %s", step.address, got, rs.Kept(), step.want)
		}
	}
}
