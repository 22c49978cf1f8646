package ports

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"weave.example/weave/internal/store"
)

const fixtures = "../../../../netns-tests/testdata/release/"

// Every recorded state file has the ports that testdata/fixtures.txt lists.
func TestPortsOfFixtures(t *testing.T) {
	want, err := os.ReadFile("testdata/fixtures.txt")
	if err != nil {
		t.Fatal(err)
	}
	files, _ := filepath.Glob(fixtures + "*/*.db") // the pattern is valid
	got := ""
	for _, file := range files {
		ps := loadFixture(t, file)
		var lines []string
		for _, p := range ps.list {
			lines = append(lines, strings.TrimPrefix(file, fixtures)+" "+summary(p)+"\n")
		}
		slices.Sort(lines)
		got += strings.Join(lines, "")
	}
	if diff := cmp.Diff(string(want), got); diff != "" {
		t.Error(diff)
	}
}

// loadFixture loads the ports of a copy of a state file. It checks that each record is the one that saving its port would write.
func loadFixture(t *testing.T, file string) *Ports {
	t.Helper()
	path := filepath.Join(t.TempDir(), "db")
	state, err := os.ReadFile(file)
	if err := errors.Join(err, os.WriteFile(path, state, 0o600)); err != nil {
		t.Fatal(err)
	}
	st, err := store.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer st.Close()
	ps := &Ports{Store: st, table: newTable()}
	for _, r := range st.List(prefix) {
		ps.Boot = strings.Split(r.Key, "/")[1]
		var p Port
		err := json.Unmarshal(r.Value, &p)
		if saved := ps.saves(Port{}, p); err != nil || len(saved) != 1 || saved[0].Key != r.Key || !bytes.Equal(saved[0].Value, r.Value) {
			t.Errorf("%s: %s is saved as %s, %v", file, r, saved, err)
		}
	}
	ps.load()
	return ps
}

// summary describes a port in one line, with shortened IDs.
func summary(p Port) string {
	text := fmt.Sprintf("%.8s segment=%d %s/%s %s %v", p.ID, p.Segment, p.Target.HostPort(), p.Target.Link, p.MAC, p.Addresses)
	if p.Intercepted {
		text += " intercepted"
	}
	if p.Unwired {
		text += " unwired"
	}
	if e := p.Endpoint; e.Driver != "" {
		text += fmt.Sprintf(" %s=%.15s network=%.8s %v owns=%v", e.Driver, e.ID, e.Network, e.Addresses, e.OwnsAddresses)
	}
	return text
}
