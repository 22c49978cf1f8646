package netnstests

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// A turnover is a network of two servers, and of machines on which one ephemeral host follows another.
type turnover struct {
	t        *testing.T
	servers  []*lab.Host
	machines []*lab.Host
	anchors  []netip.Addr                  // of a container that stays, in each of turnoverNetworks
	holders  map[netip.Addr]*lab.Container // the running containers
	passed   int
}

// launchRunner starts an ephemeral host. With one processor it takes the least time from other tests.
const launchRunner = "GOMAXPROCS=1 exec weave launch --foreground --runtime none --ephemeral --ephemeral-timeout 3s"

var turnoverNetworks = []string{"weave", "jobs"}

// A hundred ephemeral hosts pass beside two servers, half of them vanish, and nothing remains of them.
func TestTurnoverOfHosts(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	needs(t, "curl")
	l := newLab(t, lab.Config{Hosts: 6})
	n := &turnover{t: t, servers: l.Hosts[:2], machines: l.Hosts[2:], holders: map[netip.Addr]*lab.Container{}}
	for _, h := range n.servers {
		h.Env = append(h.Env, "GOGC=") // the measure of the heap depends on it
	}
	launch(t, n.servers[0])
	launch(t, n.servers[1], n.servers[0].IP)
	waitMesh(t, n.servers...)
	rootOf(t, n.servers[0]).createsNetwork("jobs", "10.9.1.0/24")
	_, n.anchors = n.startContainer(n.servers[0])
	n.startContainer(n.servers[1])

	n.round() // the servers allocate their buffers and caches
	n.awaitForgotten()
	before := []remains{remainsOf(t, n.servers[0]), remainsOf(t, n.servers[1])}
	for n.passed < 100 {
		n.round()
	}
	n.awaitForgotten()
	for i, h := range n.servers {
		if err := lab.Eventually(settle, func() error { return remainsOf(t, h).near(before[i]) }); err != nil {
			t.Errorf("host%d: %v", h.Index, err)
		}
		t.Logf("host%d began with %v, and ends with %v", h.Index, before[i], remainsOf(t, h))
		run(t, h, "ipam", "check")
	}
	n.checkStatus()
	for i := range 253 - len(n.servers) { // all but the gateway's and those of the servers' containers
		request := map[string]any{"Container": fmt.Sprint("filler", i), "Interface": "eth0", "Network": "jobs", "AddressOnly": true, "Wait": settle}
		n.hold(joins(t, n.servers[1], request), nil)
	}
}

// round runs one new host on each machine. Half of them leave, a quarter is killed, and a quarter loses its link first.
func (n *turnover) round() {
	var daemons []*job
	for _, h := range n.machines {
		n.passed++
		line := fmt.Sprintf("%s --nickname runner%d %s", launchRunner, n.passed, n.servers[n.passed%2].IP)
		daemons = append(daemons, rootOf(n.t, h).start(line))
	}
	for _, h := range n.machines {
		n.startContainer(h)
	}
	for _, h := range n.servers {
		c, addresses := n.startContainer(h)
		for i, a := range addresses {
			leaves(n.t, h, c.Name, fmt.Sprint("eth", i))
			delete(n.holders, a)
		}
		must(n.t, c.Close())
	}
	n.checkStatus()
	for i, h := range n.machines {
		switch fate := (i + n.passed/len(n.machines)) % 4; fate {
		case 0, 1:
			daemons[i].departs()
		default:
			must(n.t, h.Cut(fate == 3), daemons[i].cmd.Process.Kill())
			if r := daemons[i].wait(); len(lab.Crashes(r.Stderr)) > 0 {
				n.t.Error(r)
			}
		}
		must(n.t, h.PowerOff(), os.RemoveAll(h.StateDir), h.PowerOn())
		maps.DeleteFunc(n.holders, func(_ netip.Addr, c *lab.Container) bool { return c.Host == h })
	}
}

// startContainer starts a container in both networks, at the first attempt, and waits until it reaches the anchors.
func (n *turnover) startContainer(h *lab.Host) (c *lab.Container, addresses []netip.Addr) {
	n.t.Helper()
	eventually(n.t, settle, func() error { // polls without starting a process
		if _, err := os.Stat(filepath.Join(h.RunDir, "weave-api.sock")); err != nil {
			return err
		}
		if _, text := plugin(n.t, h, http.MethodGet, "/status/networks", nil, nil); !strings.Contains(text, "jobs") {
			return fmt.Errorf("host%d has the networks %q", h.Index, text)
		}
		return nil
	})
	c, err := h.NewContainer()
	must(n.t, err)
	for i, network := range turnoverNetworks {
		got := joins(n.t, h, map[string]any{
			"Container": c.Name, "Name": c.Name, "Interface": fmt.Sprint("eth", i), "Namespace": c.Path(), "Network": network, "Wait": 25 * time.Second,
		})
		addresses = append(addresses, n.hold(got, c))
	}
	for _, a := range n.anchors {
		pings(n.t, c, a.String(), settle)
	}
	return c, addresses
}

// hold records and returns the address of an endpoint, which must be free.
func (n *turnover) hold(e endpoint, c *lab.Container) netip.Addr {
	n.t.Helper()
	a := netip.MustParsePrefix(e.Addresses[0]).Addr()
	if _, taken := n.holders[a]; taken {
		n.t.Fatalf("%s got %v, which is in use", e.Container, a)
	}
	n.holders[a] = c
	return a
}

func (n *turnover) checkStatus() {
	n.t.Helper()
	for _, h := range n.servers {
		if text := run(n.t, h, "report", "-f", "{{.Problems}}"); strings.TrimSpace(text) != "[]" {
			n.t.Errorf("after %d hosts, host%d has the problems %s", n.passed, h.Index, text)
		}
	}
}

// awaitForgotten waits until the servers name no ephemeral host.
func (n *turnover) awaitForgotten() {
	n.t.Helper()
	for _, h := range n.servers {
		eventually(n.t, 2*settle, func() error {
			if text := run(n.t, h, "hosts") + run(n.t, h, "report"); strings.Contains(text, "runner") {
				return fmt.Errorf("host%d remembers a runner:\n%s", h.Index, text)
			}
			return nil
		})
	}
}

// remains measures what a daemon keeps.
type remains struct {
	keys                    []string
	bytes, goroutines, heap int
}

func remainsOf(t *testing.T, h *lab.Host) (r remains) {
	t.Helper()
	backup := filepath.Join(t.TempDir(), "backup")
	good(t, h.Weave("backup", backup))
	db, err := bbolt.Open(backup, 0, &bbolt.Options{ReadOnly: true})
	must(t, err)
	defer db.Close()
	count := func(key, value []byte) error {
		r.keys = append(r.keys, string(key))
		r.bytes += len(key) + len(value)
		return nil
	}
	must(t, db.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(_ []byte, b *bbolt.Bucket) error { return b.ForEach(count) })
	}))
	// Go's client would ask for gzip, whose buffers take a megabyte of the daemon's heap.
	metrics := rootOf(t, h).does("curl -sSf --unix-socket $WEAVE_RUN_DIR/weave-api.sock http://weave/metrics")
	gauge := func(name string) int {
		_, rest, _ := strings.Cut(metrics, "\n"+name+" ")
		text, _, _ := strings.Cut(rest, "\n")
		value, err := strconv.ParseFloat(text, 64)
		must(t, err)
		return int(value)
	}
	r.goroutines = gauge("go_goroutines")
	r.heap = gauge("go_memstats_next_gc_bytes") // follows the live heap, without the garbage
	return r
}

func (r remains) String() string {
	return fmt.Sprintf("%d keys of %d bytes, %d goroutines and a heap of %d KiB", len(r.keys), r.bytes, r.goroutines, r.heap>>10)
}

// near returns an error if r has grown by more than noise. One key or goroutine for each host of any fate exceeds that.
func (r remains) near(before remains) (err error) {
	if len(r.keys) > len(before.keys)+10 || r.bytes > before.bytes+2<<10 {
		added := slices.DeleteFunc(slices.Clone(r.keys), func(key string) bool { return slices.Contains(before.keys, key) })
		err = fmt.Errorf("the state has grown; its new keys are %q", added)
	}
	if r.goroutines > before.goroutines+10 || r.heap > before.heap+1<<20 {
		err = errors.Join(err, errors.New("the goroutines or the heap have grown"))
	}
	return err
}
