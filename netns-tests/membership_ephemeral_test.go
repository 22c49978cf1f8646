package netnstests

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// storesNone waits until none of the words is in a host's saved state.
func storesNone(t *testing.T, h *lab.Host, words ...string) {
	t.Helper()
	eventually(t, settle, func() error {
		file := filepath.Join(t.TempDir(), "backup")
		run(t, h, "backup", file)
		db, err := bbolt.Open(file, 0, &bbolt.Options{ReadOnly: true})
		must(t, err)
		defer db.Close()
		check := func(key, value []byte) error {
			for _, word := range words {
				if !strings.HasPrefix(string(key), "ipam/") && strings.Contains(string(key)+string(value), word) {
					return fmt.Errorf("%s is in %s: %q", word, key, value)
				}
			}
			return nil
		}
		return db.View(func(tx *bbolt.Tx) error { return tx.Bucket([]byte("state")).ForEach(check) })
	})
}

func TestEphemeralHostsAreForgotten(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 2}).Hosts
	server := h[0]
	worker := h[1]
	launch(t, server, "--trusted-subnets", "10.99.0.0/24") // stored, so it must not spell the worker's address
	web := container(t, server, "10.2.0.1/24")
	traces := []string{"worker", worker.IP, "mesh/pin/", "mesh/contact/", "mesh/ruling/"}
	join := func(timeout string) {
		t.Helper()
		reports(t, worker, `(?m)^worker has joined`, "join", invitationOf(t, server, server.IP), "--nickname=worker",
			"--ephemeral", "--ephemeral-timeout", timeout, "--trusted-subnets", server.IP+"/32")
		traces = append(traces, strings.TrimSpace(run(t, worker, "report", "-f", "{{.Router.Name}}")))
		prints(t, `worker\S* +\S+ +up +kernel `, server.Weave, "hosts")
	}

	join("3s")
	job := container(t, worker, "--name=job", "10.2.0.2/24")
	pings(t, web, "10.2.0.2", settle)
	outputHas(t, server, "status dns", "job", true)
	outputHas(t, server, "hosts --json", `"Ephemeral"`, true)
	must(t, worker.KillAll()) // its kernel goes on
	storesNone(t, server, traces...)
	outputHas(t, server, "status dns", "job", false)
	outputHas(t, server, "report", "worker", false)
	if _, err := job.Ping("10.2.0.1", 56, time.Second/2); err == nil {
		t.Error("frames of a forgotten host still pass")
	}
	must(t, job.Close())
	good(t, worker.Weave("reset", "--force"))

	join("1h")
	reports(t, worker, `worker has left`, "leave")
	storesNone(t, server, traces...)

	join("1h")
	wipe(t, worker)
	prints(t, `worker +\S+ +(stopped|down) +[k-]`, server.Weave, "hosts")
	onTerminal(t, server, "status").shows(`(?s)worker .* \(ephemeral\).*No problems`)
	join("1h") // with the address and the nickname of the absent one
	reports(t, server, `^The new password is the only one on 2 hosts`, "password", "rotate")
	storesNone(t, server, "mesh/ruling/")
	for line := range strings.Lines(server.Log()) {
		if strings.Contains(line, "WARN") && (strings.Contains(line, "worker") || strings.Contains(line, worker.IP)) {
			t.Errorf("the server has logged %s", line)
		}
	}
}
