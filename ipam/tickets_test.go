package ipam

import (
	"strings"
	"testing"
	"time"
)

// Two holders of one number share an address only if the number stands for the same address on both hosts.
func TestTicketsMeet(t *testing.T) {
	const ticket = "docker:172.18.0.2/16#aa"
	for _, c := range []struct{ one, two, want string }{
		{ticket, "docker:172.18.0.2/16#bb", "172.18.0.2 is used by db and by web on host2: run 'docker restart web' on host2"},
		{"docker:#aa", "docker:#plugin-bb", "10.32.0.41 is used by db and by web on host2: run 'podman restart web' on host2"},
		{ticket, "docker:172.19.0.2/16#bb", ""},
		{ticket, "real", ""},
		{"real", ticket, ""},
	} {
		n := newNetwork(t, simConfig{seed: 1, hosts: 2, nets: 2, rng: "10.32.0.0/12", careful: true})
		for i, ownerID := range []string{c.one, c.two} {
			claim := claimOf(1, ownerID, "10.32.0.41/12")
			claim.Container = ownerID == "real"
			n.must(i, claim, 1)
			n.step(n.hosts[i], Describe{OwnerID: ownerID, Name: []string{"db", "web"}[i]})
		}
		n.cut(func(int) int { return 0 })
		n.run(5 * time.Second)
		one := n.hosts[0].core.view()
		two := n.hosts[1].core.view()
		if c.want == "" {
			if len(one.Shared)+len(two.Shared)+len(one.Conflicts)+len(two.Conflicts) > 0 || len(one.Borrowers) != 1 {
				t.Errorf("%v: %+v and %+v", c, one, two)
			}
			continue
		}
		if len(one.Shared) != 1 || !strings.HasPrefix(one.Shared[0].Text, c.want) || len(one.Borrowers) > 0 {
			t.Errorf("%v: shared %v, borrowers %v", c, one.Shared, one.Borrowers)
		}
		if text := n.must(0, Repair{ID: 2}, 2).Text; !strings.Contains(text, "restart web' on host2") {
			t.Errorf("%v: the repair says %q", c, text)
		}
	}
}
