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
	"weave.example/weave/internal/node/wiring"
	"weave.example/weave/internal/store"
)

func export(t *testing.T, text string, proxied bool) api.PortService {
	t.Helper()
	id, err := api.ParseServiceID(text)
	if err != nil {
		t.Fatal(err)
	}
	return api.PortService{ServiceID: id, Targets: []string{"web:80"}, ProxyProtocol: proxied}
}

func forwardedAt(at string, proxied bool) wiring.HostPort {
	targets := []netip.AddrPort{netip.MustParseAddrPort("10.32.0.5:80")}
	return wiring.HostPort{Proto: "tcp", At: netip.MustParseAddrPort(at), Targets: targets, ProxyProtocol: proxied}
}

// savedWith returns the configuration of Services that have saved a state.
func savedWith(t *testing.T, state savedServices) ServicesConfig {
	t.Helper()
	st, err := store.Open(filepath.Join(t.TempDir(), "weave.db"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { st.Close() })
	cfg := ServicesConfig{Store: st, Host: &fakeHost{}, Log: slog.New(slog.DiscardHandler)}
	s := newServices(cfg)
	s.saved = state
	if err := s.save(); err != nil {
		t.Fatal(err)
	}
	return cfg
}

// restored returns the services after a restart, each with its targets and ProxyProtocol, and the ports to resume.
func restored(t *testing.T, cfg ServicesConfig) (text string) {
	t.Helper()
	s := newServices(cfg)
	if err := s.Restore(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, one := range s.saved.List {
		text += fmt.Sprintf("%s %v %v, ", one.ServiceID, one.Targets, one.ProxyProtocol)
	}
	for _, p := range s.previous {
		text += fmt.Sprintf("resumes %s, ", p.At)
	}
	return text
}

// No port of a proxied export is resumed, even if the kernel still forwarded it without the header when the state was saved.
func TestProxiedExportsAreNotResumed(t *testing.T) {
	cfg := savedWith(t, savedServices{
		List: []api.PortService{export(t, "81", true), export(t, "80", false), export(t, "82", true), export(t, "192.0.2.1:83", true)},
		Forwarded: []wiring.HostPort{
			forwardedAt("0.0.0.0:80", false), forwardedAt("0.0.0.0:81", true),
			forwardedAt("0.0.0.0:82", false), forwardedAt("[::]:82", false), forwardedAt("192.0.2.1:83", false),
		},
	})
	want := "81 [web:80] true, 80 [web:80] false, 82 [web:80] true, 192.0.2.1:83 [web:80] true, resumes 0.0.0.0:80, "
	if got := restored(t, cfg); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// Damage is reported at the first start only, and the readable services stay.
func TestDamagedRecordOfServices(t *testing.T) {
	for record, want := range map[string]string{
		`{`: "",
		`{"List":[{"Proto":"tcp","Port":80},{"Port":"x"}]}`: "",
		`{"List":[{"Proto":"tcp","Port":80}],"Loss":"why"}`: "80 [] false, ",
	} {
		cfg := savedWith(t, savedServices{})
		if err := cfg.Store.Put(keyServices, []byte(record)); err != nil {
			t.Fatal(err)
		}
		for start := range 2 {
			var log strings.Builder
			cfg.Log = slog.New(slog.NewTextHandler(&log, nil))
			got := restored(t, cfg)
			if reported := strings.Contains(log.String(), textUnreadableService); got != want || reported != (start == 0) {
				t.Errorf("start %d with %s: got %q, want %q; log: %s", start, record, got, want, &log)
			}
		}
	}
}

// A proxied export shares no address with another export of its port.
func TestClashWithProxiedExport(t *testing.T) {
	for other, want := range map[string]bool{"80": true, "0.0.0.0:80": true, "[::]:80": false, "192.0.2.2:80": false, "80/udp": false, "81": false} {
		proxied := export(t, "192.0.2.1:80", true)
		plain := export(t, other, false)
		for _, err := range []error{checkClash([]api.PortService{proxied}, plain), checkClash([]api.PortService{plain}, proxied)} {
			if (err != nil) != want {
				t.Errorf("beside %s: got %v, want an error: %v", other, err, want)
			}
		}
	}
}

// Every recorded state file has its services.
func TestServicesOfFixtures(t *testing.T) {
	const (
		fixtures = "../../../netns-tests/testdata/release/"
		both     = "9000 [app:90] false, files:70 [10.99.0.2:70] false, "
		exported = "resumes 0.0.0.0:9000, resumes [::]:9000, "
		imported = "resumes 10.2.1.9:70, resumes 10.32.0.3:70, "
		proxied  = "8080 [10.32.0.1:80] true, "
	)
	want := map[string]string{
		"29f4466/killed.db":  both + exported + imported,
		"2e03614/killed.db":  both + exported + imported,
		"92242b2/killed.db":  both + exported + imported,
		"f51679de/killed.db": both + exported + imported,
		"f51679de/open.db":   both + imported,
		"ab4b9350/killed.db": both + exported + imported,
		"ab4b9350/open.db":   both + exported + imported,
		"fd5467e3/killed.db": both + exported + imported,
		"fd5467e3/open.db":   both + exported + imported,
		"fd5467e3/alone.db":  proxied,
		"fd5467e3/lender.db": proxied,
	}
	got := map[string]string{}
	files, _ := filepath.Glob(fixtures + "*/*.db") // the pattern is valid
	cfg := savedWith(t, savedServices{})
	for _, file := range files {
		values, err := store.Peek(file)
		if err != nil {
			t.Fatal(err)
		}
		cfg.Store.Keep(store.Save{Key: keyServices, Value: values[keyServices]})
		if text := restored(t, cfg); text != "" {
			got[strings.TrimPrefix(file, fixtures)] = text
		}
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}
