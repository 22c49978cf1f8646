package ports

import (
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

// The state of an earlier release, with a container of each driver, loads as one port per interface. The ports are written back under the
// same keys, with all that the release needs after a downgrade.
func TestStateOfEarlierRelease(t *testing.T) {
	for release, link := range map[string]string{"2e03614": "", "92242b2": "ethwe0", "f51679de": "ethwe0", "ab4b9350": "ethwe0", "fd5467e3": "ethwe0"} {
		t.Run(release, func(t *testing.T) { stateOf(t, release, link) })
	}
}

// stateOf checks one release. link is the name that it recorded for Docker's interfaces in separate networks.
func stateOf(t *testing.T, release, link string) {
	path := filepath.Join(t.TempDir(), "db")
	state, err := os.ReadFile("../../../netns-tests/testdata/release/" + release + "/engines.db")
	if err = errors.Join(err, os.WriteFile(path, state, 0o600)); err != nil {
		t.Fatal(err)
	}
	st, err := store.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer st.Close()
	records := map[string]map[string]any{}
	ps := &Ports{Store: st, Guard: true, table: newTable()}
	for _, key := range keys(t, st) {
		text, _ := st.Get(key)
		records[key] = decode(t, text)
		ps.Boot = records[key]["Boot"].(string)
	}
	ps.load()
	var got []string
	for _, p := range ps.list {
		e := p.Endpoint
		got = append(got, fmt.Sprintf("%v driver=%s link=%s apart=%v owns=%v unwired=%v", slices.Concat(p.Addresses, e.Addresses)[0], e.Driver, p.Target.Link, p.Segment != 0, e.OwnsAddresses, p.Unwired))
		for _, s := range ps.saves(Port{}, p) {
			if records[s.Key] == nil {
				t.Errorf("%s is a new key", s.Key)
			}
			now := decode(t, s.Value)
			for field, was := range records[s.Key] {
				if moved := field == "Port" || strings.HasPrefix(s.Key, prefixAttached) && (field == "Interface" || field == "Target"); !moved && !cmp.Equal(was, now[field]) {
					t.Errorf("%s: %s was %v, is %v", s.Key, field, was, now[field])
				}
			}
			delete(records, s.Key)
		}
	}
	slices.Sort(got)
	if diff := cmp.Diff([]string{
		"10.32.1.50/12 driver=engine link=ethwe0 apart=false owns=false unwired=false",
		"10.32.2.50/12 driver=plugin link=eth0 apart=false owns=true unwired=false",
		"10.32.3.50/12 driver= link= apart=false owns=false unwired=false",
		"10.32.4.50/12 driver=plugin link= apart=false owns=true unwired=true",
		"10.7.0.50/24 driver=swarm link=" + link + " apart=true owns=false unwired=false",
		"10.8.0.50/24 driver=engine link=" + link + " apart=true owns=true unwired=false",
		"10.9.0.50/24 driver=plugin link=eth0 apart=true owns=true unwired=false",
	}, got); diff != "" || len(records) > 0 {
		t.Errorf("%s\nrecords without a port: %v", diff, records)
	}
}

func decode(t *testing.T, text []byte) (out map[string]any) {
	t.Helper()
	if err := json.Unmarshal(text, &out); err != nil {
		t.Fatal(err)
	}
	return out
}
