package names

import (
	"fmt"
	"net/netip"
	"testing"

	"weave.example/weave/internal/node/nodetest"
	"weave.example/weave/peer"
)

// projectResolver returns the Resolver of a host that runs these services, each as PROJECT/SERVICE. The first has the process 1 and
// the address 10.32.0.1, and so on.
func projectResolver(tb testing.TB, services ...[2]string) *Resolver {
	b := nodetest.NewBase(tb)
	rs := testResolver(tb, b, &engine{})
	rs.Names.ServiceOf = func(_ peer.Name, id string) string { return b.Records.Container(id).Service() }
	for i, s := range services {
		c := nodetest.Container(i+1, fmt.Sprint("c", i))
		c.Labels = map[string]string{
			"com.docker.compose.project": s[0], "com.docker.compose.service": s[1], "com.docker.compose.container-number": "1",
		}
		address := fmt.Sprintf("10.32.%d.%d/12", (i+1)/256, (i+1)%256)
		b.Attach(tb, c, 0, address)
		must(tb, rs.Names.Register(tb.Context(), c.ID, []string{s[1] + ".weave.local"}, []netip.Prefix{netip.MustParsePrefix(address)}))
	}
	return rs
}

// A name is pinned only for those containers whose engine would give them another project's service beside their own.
func TestPins(t *testing.T) {
	rs := projectResolver(t, [2]string{"shop", "db"}, [2]string{"blog", "db"}, [2]string{"shop", "web"}, [2]string{"wiki", "app"})
	all := rs.Pins()
	for pid, want := range map[int]string{
		2: "map[db:[10.32.0.2] db.weave:[10.32.0.2]]", 3: "map[db:[10.32.0.1] db.weave:[10.32.0.1]]", 4: "map[]",
	} {
		expect(t, fmt.Sprint("pins of container ", pid), all[nodetest.Namespace(pid).ID], want)
	}
}

// BenchmarkPins computes the pins of 50 projects with ten services each, in one network.
func BenchmarkPins(b *testing.B) {
	for kind, names := range map[string]int{"equal services": 10, "distinct services": 500} {
		b.Run(kind, func(b *testing.B) {
			var services [][2]string
			for i := range 500 {
				services = append(services, [2]string{fmt.Sprint("p", i/10), fmt.Sprint("s", i%names)})
			}
			rs := projectResolver(b, services...)
			for b.Loop() {
				rs.Pins()
			}
		})
	}
}
