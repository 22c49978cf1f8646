package access

import (
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/store"
)

// recalled describes the memberships in a store that have an address.
func recalled(st *store.Store, log *slog.Logger) (text string) {
	s := recall(st, &rig{}, inventory.OpenRecords(st), log)
	for _, m := range s.sorted() {
		if len(m.Places) > 0 {
			text += fmt.Sprintf("%s=%.8s segment=%d exposed=%v %v shown=%v", m.network, m.NetworkID, m.Segment, m.exposed(), m.held(), m.shown)
			for _, p := range m.held() {
				text += fmt.Sprint(" ", m.namesAt(p))
			}
			text += "; "
		}
	}
	return text
}

// Every recorded state file has its memberships.
func TestMembershipsOfFixtures(t *testing.T) {
	const (
		fixtures = "../../../netns-tests/testdata/release/"
		gate     = "= segment=0 exposed=true [10.2.1.9/24 10.32.0.3/12] shown=[10.2.1.9/24 10.32.0.3/12 fd78:f1bf:fd9c::a20:3/108] " +
			"[gate.weave.local] [gate.weave.local]; "
		nameless = "= segment=0 exposed=true [10.32.0.3/12] shown=[10.32.0.3/12 fd78:f1bf:fd9c::a20:3/108] []; "
		desk     = " segment=3702 exposed=true [10.9.0.129/24] shown=[] [desk.weave.local]; "
		joiner   = "shop=bc46c28e segment=3702 exposed=true [10.8.0.130/24] shown=[] []; "
	)
	want := map[string]string{
		"29f4466/killed.db":    gate,
		"2e03614/killed.db":    gate,
		"92242b2/killed.db":    gate,
		"f51679de/killed.db":   gate + "shop=" + desk,
		"f51679de/open.db":     gate + "shop=" + desk,
		"ab4b9350/killed.db":   gate + "shop=" + desk,
		"ab4b9350/open.db":     gate + "shop=" + desk,
		"fd5467e3/killed.db":   gate + "shop=19a9424e" + desk,
		"fd5467e3/open.db":     gate + "shop=19a9424e" + desk,
		"fd5467e3/alone.db":    nameless,
		"fd5467e3/lender.db":   nameless,
		"fd5467e3/joined.db":   joiner,
		"fd5467e3/joining.db":  joiner,
		"fd5467e3/shunning.db": joiner,
	}
	got := map[string]string{}
	files, _ := filepath.Glob(fixtures + "*/*.db") // the pattern is valid
	for _, file := range files {
		values, err := store.Peek(file)
		must(t, err)
		var saves []store.Save
		for key, value := range values {
			saves = append(saves, store.Save{Key: key, Value: value})
		}
		st := openStore(t)
		must(t, st.Update(saves))
		if text := recalled(st, slog.New(slog.DiscardHandler)); text != "" {
			got[strings.TrimPrefix(file, fixtures)] = text
		}
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

// Memberships are saved as they were loaded, and the proxy's settings are loaded with them.
func TestSavedJSON(t *testing.T) {
	saved := map[string]string{
		"": `{"NetworkID":"","Segment":0,"Exposed":false,"Places":[{"Allocate":true,"Prefix":"","Got":"10.32.0.1/12"}],` +
			`"Plain":["10.32.0.1/12"],"Named":[{"Name":"a","At":"10.32.0.1/12"}],"Withdrawn":null,"Shown":["10.32.0.1/12"]}`,
		"blog": `{"NetworkID":"1f","Segment":0,"Exposed":true,"Places":null,"Plain":null,"Named":[{"Name":"b","At":""}],` +
			`"Withdrawn":{"Reason":"why","Segment":3},"Shown":null}`,
	}
	st := openStore(t)
	for network, text := range saved {
		must(t, st.Put(membershipPrefix+network, []byte(text)))
	}
	must(t, st.Put(keyProxy, []byte(`{"At":"127.0.0.1:1080","Network":"shop","Outside":true,"Public":true}`)))
	s := recall(st, &rig{}, inventory.OpenRecords(st), slog.New(slog.DiscardHandler))
	for network, want := range saved {
		if got := s.recordOf(network).Value; string(got) != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	if want := (api.HostProxyRequest{At: "127.0.0.1:1080", Network: "shop", Outside: true, Public: true}); s.proxy != want {
		t.Errorf("the proxy has %+v, want %+v", s.proxy, want)
	}
}

// A damaged membership is reported and deleted, and the others stay.
func TestDamagedMembership(t *testing.T) {
	st := openStore(t)
	st.KeepJSON(membershipPrefix, "why")
	st.KeepJSON(membershipPrefix+"shop", state{Segment: 7, Places: placesOf([]netip.Prefix{netip.MustParsePrefix("10.9.0.1/24")})})
	var log strings.Builder
	got := recalled(st, slog.New(slog.NewTextHandler(&log, nil)))
	if want := "shop= segment=7 exposed=false [10.9.0.1/24] shown=[] []; "; got != want || !strings.Contains(log.String(), textUnreadable) {
		t.Errorf("got %s, want %s; log: %s", got, want, &log)
	}
	if left := st.List(membershipPrefix); len(left) != 1 {
		t.Errorf("%s are left", left)
	}
}
