package netnstests

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/nftables"
	"github.com/vishvananda/netlink"
	"go.etcd.io/bbolt"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// footprint describes a host's interfaces, addresses, rules and state file. Its daemon must not be running.
func footprint(t *testing.T, h *lab.Host) (lines []string) {
	t.Helper()
	add := func(a ...any) { lines = append(lines, fmt.Sprintln(a...)) }
	must(t, h.Do(func() error {
		links, err := netlink.LinkList()
		if err != nil {
			return err
		}
		for _, l := range links {
			addrs, _ := netlink.AddrList(l, netlink.FAMILY_V4)
			add(l.Attrs().Index, l.Attrs().Name, l.Attrs().HardwareAddr, l.Attrs().MTU, addrs)
		}
		add(netlink.RuleList(netlink.FAMILY_V4))
		chains, err := new(nftables.Conn).ListChains()
		for _, c := range chains {
			add(c.Table.Family, c.Table.Name, c.Name)
		}
		return err
	}))
	if db, err := bbolt.Open(filepath.Join(h.StateDir, "weave.db"), 0, &bbolt.Options{ReadOnly: true}); !os.IsNotExist(err) {
		must(t, err)
		defer db.Close()
		add("a state file")
		must(t, db.View(func(tx *bbolt.Tx) error {
			return tx.ForEach(func(_ []byte, b *bbolt.Bucket) error {
				return b.ForEach(func(k, v []byte) error { add(string(k), string(v)); return nil })
			})
		}))
	}
	slices.Sort(lines)
	return slices.DeleteFunc(lines, func(l string) bool { return strings.HasPrefix(l, "count ") }) // of the file's transactions
}

func TestFailedLaunchChangesNothing(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	for name, prepare := range map[string]func(*testing.T, *lab.Host){
		"first":          func(*testing.T, *lab.Host) {},
		"foreign bridge": func(t *testing.T, h *lab.Host) { must(t, lab.Bridge(h.NS, "weave", 1400)) },
		"later": func(t *testing.T, h *lab.Host) {
			launch(t, h)
			attached(t, h)
			run(t, h, "stop")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
			prepare(t, h)
			taken, err := h.EchoTCP(":7000")
			must(t, err)
			defer taken.Close()
			// A file in the place of the proxy's directory makes one of the last steps fail.
			must(t, os.MkdirAll(h.StateDir, 0o700), os.WriteFile(filepath.Join(h.StateDir, "w-noop"), nil, 0o600))
			docker := "--runtime docker --docker-api unix://" + filepath.Join(h.RunDir, "none")
			before := footprint(t, h)
			for _, c := range []struct{ args, where, cause string }{
				{"--port 7000", "open the control plane", "address already in use"},
				{"--dns-listen-address 127.0.0.1:7000", "open the name server", "address already in use"},
				{"--dns-listen-address 192.0.2.77:53", "--dns-listen-address", "not an address of this host"},
				{docker + " -H 127.0.0.1:7000", "open the Docker proxy", "address already in use"},
				{docker + " -H 127.0.0.1:7001", "w-noop", "not a directory"},
			} {
				r := h.Weave(strings.Fields("launch --name ::7 --mtu 1300 --ipalloc-range 10.9.0.0/24 " + c.args)...)
				if r.RC != 1 || !strings.Contains(r.Stderr, c.where) || !strings.Contains(r.Stderr, c.cause) {
					t.Fatal(r)
				}
				if diff := cmp.Diff(before, footprint(t, h)); diff != "" {
					t.Fatalf("%s (-before +after):\n%s", c.args, diff)
				}
			}
		})
	}
}
