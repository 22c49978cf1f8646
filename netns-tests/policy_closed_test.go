package netnstests

import (
	"testing"

	"weave.example/weave/internal/area"
	"weave.example/weave/netns-tests/lab"
)

func TestRefusedPolicyCloses(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := mesh(t, lab.Config{Hosts: 1}).Hosts[0]
	h.Policy("group db name db\ndeny * -> db\ndefault allow\n")
	relent := refusePolicy(t, h.NS)
	c, err := h.NewContainer()
	must(t, err)
	refused(t, h, 1, unenforceable, "attach", "--name", "db", c.Name)
	relent()
	run(t, h, "attach", "--name", "db", c.Name)
}
