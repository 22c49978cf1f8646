package netnstests

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// A labelledNS is a namespace that a plugin has attached as an engine's container, which weave guards.
type labelledNS struct {
	*lab.NS
	id, address string
}

// newLabelled attaches a container to a network by the interface eth0. allowed is the value of its label.
func newLabelled(t *testing.T, h *lab.Host, network, name, allowed string) labelledNS {
	t.Helper()
	c, err := h.NewContainer()
	must(t, err)
	id := fmt.Sprintf("%064x", name)
	got := joins(t, h, map[string]any{
		"Container": id, "Interface": "eth0", "Namespace": c.Path(), "Owner": "test", "Network": network, "Name": name,
		"Labels": map[string]string{"weave.allow-addresses": allowed},
	})
	return labelledNS{c.NS, id, addressOnly(got.Addresses[0])}
}

func (c labelledNS) sh(t *testing.T, format string, args ...any) lab.Result {
	return c.Run(t.Context(), nil, "", "sh", "-c", fmt.Sprintf(format, args...))
}

// answers waits until its pings of an address are answered, or until they are not.
func (c labelledNS) answers(t *testing.T, address string, want bool) {
	t.Helper()
	eventually(t, settle, func() error {
		if _, err := c.Ping(address, 56, 500*time.Millisecond); (err == nil) != want {
			return fmt.Errorf("ping of %s: %v; want an answer: %v", address, err, want)
		}
		return nil
	})
}

// sharesAnAddress gives two containers on two hosts an address of the third, and checks the policy for a client on the third. It returns the
// address, and the two.
func sharesAnAddress(t *testing.T, hosts []*lab.Host) (shared string, one, two labelledNS) {
	client := newLabelled(t, hosts[2], "", "client", "")
	shared = client.address[:strings.LastIndex(client.address, ".")] + ".101"
	one = newLabelled(t, hosts[0], "", "one", shared)
	two = newLabelled(t, hosts[1], "", "two", shared)
	good(t, one.sh(t, "ip addr add %s/12 dev eth0", shared))
	for _, c := range []struct {
		rules  string
		passes bool
	}{
		{"allow * -> one,two icmp\ndefault deny", true},
		{"allow * -> one\ndeny * -> two\ndefault allow", false},
		{"default allow", true},
	} {
		imposes(t, hosts[0], "group one name one\ngroup two name two\n"+c.rules+"\n")
		client.answers(t, shared, c.passes)
	}
	return shared, one, two
}

// allocatesAround checks that a host skips an address that ends in 101.
func allocatesAround(t *testing.T, h *lab.Host, reserved string) {
	t.Helper()
	base := strings.TrimSuffix(reserved, "101")
	if got := good(t, h.Weave("expose", "net:"+base+"100/30")); got != base+"102" {
		t.Errorf("host%d got %s, want the address after the reserved one", h.Index, got)
	}
}

// An address in labels is reserved on all hosts until the last of its holders has gone. No label lets a container pose as a member.
func TestAllowedAddresses(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	hosts := mesh(t, lab.Config{Hosts: 3}).Hosts
	shared, one, _ := sharesAnAddress(t, hosts)

	t.Run("router", func(t *testing.T) {
		router := newLabelled(t, hosts[0], "", "router", "0.0.0.0/0")
		web := newLabelled(t, hosts[1], "", "web", "")
		good(t, router.sh(t, "ip addr add 192.168.7.1/32 dev lo; ip link set lo up"))
		good(t, web.sh(t, "ip route add 192.168.7.0/24 via %s", router.address))
		web.answers(t, "192.168.7.1", true)
		good(t, router.sh(t, "ip addr add 10.47.9.9/12 dev eth0"))
		web.answers(t, "10.47.9.9", false)
		imposes(t, hosts[0], "group router name router\ndeny * -> router\ndefault allow\n")
		web.answers(t, "192.168.7.1", false)
		run(t, hosts[0], "policy", "clear")
		web.answers(t, "192.168.7.1", true)
		attached(t, hosts[2], "192.168.7.1/24") // a member wins, although it comes later
		web.answers(t, "192.168.7.1", false)
	})
	t.Run("separate network", func(t *testing.T) {
		network := map[string]any{"Name": "shop", "Subnets": []map[string]string{{"Prefix": "10.9.1.0/29"}}}
		if code, text := plugin(t, hosts[0], http.MethodPost, "/network", network, nil); code != http.StatusOK {
			t.Fatalf("create the network: %d %s", code, text)
		}
		prints(t, "shop", hosts[1].Weave, "status", "networks")
		lb := newLabelled(t, hosts[0], "shop", "lb", "10.9.1.4/30,10.9.1.3")
		buyer := newLabelled(t, hosts[1], "shop", "buyer", "")
		if both := lb.address + " " + buyer.address; both != "10.9.1.1 10.9.1.2" && both != "10.9.1.2 10.9.1.1" {
			t.Errorf("they got %s, want the two addresses that the label leaves", both)
		}
		good(t, lb.sh(t, "ip addr add 10.9.1.5/29 dev eth0"))
		buyer.answers(t, "10.9.1.5", true)
	})

	allocatesAround(t, hosts[2], shared)
	leaves(t, hosts[0], one.id, "eth0")
	for _, h := range hosts {
		run(t, h, "stop")
	}
	run(t, hosts[2], "launch", "--resume")
	bad(t, hosts[2].Weave("expose", shared+"/12"), "reserved by the label")
}

// A host of the previous release applies the policy to an address in labels, and loses that address from its range.
func TestAllowedAddressesBesideEarlierRelease(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	hosts := newLab(t, lab.Config{Hosts: 3}).Hosts
	hosts[2].Bin = releaseBinary(t, previousRelease)
	for _, h := range hosts {
		launch(t, h, hosts[0].IP, hosts[1].IP, hosts[2].IP)
	}
	waitMesh(t, hosts...)
	shared, _, _ := sharesAnAddress(t, hosts)
	allocatesAround(t, hosts[2], shared)
}

// imposes sets a policy, which all hosts have confirmed when it returns.
func imposes(t *testing.T, h *lab.Host, text string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "policy")
	must(t, os.WriteFile(path, []byte(text), 0o644))
	run(t, h, "policy", "set", path)
}
