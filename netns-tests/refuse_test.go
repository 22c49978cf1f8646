package netnstests

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"weave.example/weave/netns-tests/lab"
)

// unenforceable is part of every error for an attachment to which the policy cannot be applied.
const unenforceable = "the policy cannot be enforced"

// refusePolicy makes the kernel refuse the policy's table and its members in a namespace, until relent is called or the test ends. A table
// that weave has written is lost.
func refusePolicy(t *testing.T, ns *lab.NS) (relent func()) {
	t.Helper()
	return refuseTable(t, ns, "bridge weave-policy")
}

// refuseTable replaces an nftables table by an empty one that another process owns.
func refuseTable(t *testing.T, ns *lab.NS, table string) (relent func()) {
	t.Helper()
	owner := exec.Command("nft", "-i")
	owner.Env = []string{"HOME=/nonexistent"} // it would save its history
	commands, err := owner.StdinPipe()
	must(t, err, ns.Start(owner))
	relent = sync.OnceFunc(func() { must(t, commands.Close(), owner.Wait()) }) // the table goes with its owner
	t.Cleanup(relent)
	_, err = fmt.Fprintf(commands, "add table %[1]s; delete table %[1]s; add table %[1]s { flags owner; }\n", table)
	must(t, err)
	eventually(t, soon, func() error {
		if r := ns.Run(t.Context(), nil, "", "nft", "list table "+table); !strings.Contains(r.Stdout, "flags owner") {
			return fmt.Errorf("nft has not made its table: %v", r)
		}
		return nil
	})
	return relent
}

// onlySegment opens the namespace of a daemon's one separate network.
func onlySegment(t *testing.T, runDir string) *lab.NS {
	t.Helper()
	all, _ := filepath.Glob(runDir + "/segment-*.netns") // the pattern is valid
	if len(all) != 1 {
		t.Fatalf("want one segment, got %q", all)
	}
	links := filepath.Join(t.TempDir(), "ns") // as in a process's folder
	must(t, os.Mkdir(links, 0o700), os.Symlink(all[0], links+"/net"), os.Symlink("/proc/self/ns/uts", links+"/uts"))
	segment, err := lab.NSOf(filepath.Dir(links))
	must(t, err)
	t.Cleanup(func() { _ = segment.Close() })
	return segment
}
