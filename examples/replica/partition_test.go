//go:build ignore

// This test cuts off the leader of three replicas. Run it with: go test partition_test.go
package partition

import (
	"bytes"
	"encoding/json"
	"io"
	"log"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestMain starts the test binary again inside a lab, so that it reaches the nodes directly.
func TestMain(m *testing.M) {
	if os.Getenv("WEAVE_LAB_NODE") != "" {
		os.Exit(m.Run())
	}
	cmd := exec.Command("weave", append([]string{"lab", "--nodes", "3", "--"}, os.Args...)...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Run(); cmd.ProcessState == nil {
		log.Fatal(err) // weave did not start
	}
	os.Exit(cmd.ProcessState.ExitCode())
}

func TestPartition(t *testing.T) {
	nodes := []string{"n1", "n2", "n3"}
	for _, node := range nodes {
		cmd := exec.Command("weave", append([]string{"lab", "exec", node, "replica"}, nodes...)...)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
	}
	var old string
	eventually(t, func() bool { old = write("first", nodes...); return old != "" })

	lab(t, "cut", old)
	majority := slices.DeleteFunc(slices.Clone(nodes), func(n string) bool { return n == old })
	eventually(t, func() bool { return write("second", majority...) != "" })
	if write("third", old) != "" {
		t.Errorf("%s confirmed a write alone", old)
	}
	var status struct{ Dropped struct{ Cut int } }
	if err := json.Unmarshal(lab(t, "status", "--json"), &status); err != nil || status.Dropped.Cut == 0 {
		t.Errorf("the cut dropped nothing: %v", err)
	}

	lab(t, "heal")
	for _, node := range nodes {
		eventually(t, func() bool { return has(node, "first") && has(node, "second") })
	}
}

func lab(t *testing.T, args ...string) []byte {
	cmd := exec.Command("weave", append([]string{"lab"}, args...)...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// write returns the node that confirms the value, or "".
func write(value string, nodes ...string) string {
	for _, node := range nodes {
		if resp, err := http.Post("http://"+node, "", strings.NewReader(value)); err == nil {
			if resp.Body.Close(); resp.StatusCode == http.StatusOK {
				return node
			}
		}
	}
	return ""
}

func has(node, value string) bool {
	resp, err := http.Get("http://" + node)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	entries, _ := io.ReadAll(resp.Body)
	return bytes.Contains(entries, []byte(value))
}

func eventually(t *testing.T, done func() bool) {
	t.Helper()
	for start := time.Now(); !done(); time.Sleep(100 * time.Millisecond) {
		if time.Since(start) > 30*time.Second {
			t.Fatal("timed out")
		}
	}
}
