package services

import (
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"testing"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/hostnet"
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

func forwardedAt(at string, proxied bool) hostnet.Port {
	targets := []netip.AddrPort{netip.MustParseAddrPort("10.32.0.5:80")}
	return hostnet.Port{Proto: "tcp", At: netip.MustParseAddrPort(at), Targets: targets, ProxyProtocol: proxied}
}

// savedWith returns the configuration of Services that have saved a state.
func savedWith(t *testing.T, state savedServices) Config {
	t.Helper()
	st, err := store.Open(filepath.Join(t.TempDir(), "weave.db"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { st.Close() })
	cfg := Config{Store: st, Host: &fakeHost{}, Log: slog.New(slog.DiscardHandler)}
	s := New(cfg)
	s.saved = state
	if err := s.save(); err != nil {
		t.Fatal(err)
	}
	return cfg
}

// restored returns the services after a restart, each with its ProxyProtocol.
func restored(t *testing.T, cfg Config) (text string) {
	t.Helper()
	s := New(cfg)
	if err := s.Restore(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, one := range s.saved.List {
		text += fmt.Sprintf("%s %v, ", one.ServiceID, one.ProxyProtocol)
	}
	return text
}

// plainRecord is what every release saves for an export of port 80.
const plainRecord = `{"List":[{"Proto":"tcp","Name":"","Addr":"","Port":80,"Targets":["web:80"]}],` +
	`"Led":[{"Proto":"tcp","At":"0.0.0.0:80","Targets":["10.32.0.5:80"]}]}`

// The record that earlier releases read has no trace of a proxied export, even while the kernel still forwards its port.
func TestProxiedExportsAreSavedApart(t *testing.T) {
	cfg := savedWith(t, savedServices{
		List: []api.PortService{export(t, "80", false), export(t, "81", true), export(t, "82", true), export(t, "192.0.2.1:83", true)},
		Forwarded: []hostnet.Port{
			forwardedAt("0.0.0.0:80", false), forwardedAt("0.0.0.0:81", true),
			forwardedAt("0.0.0.0:82", false), forwardedAt("[::]:82", false), forwardedAt("192.0.2.1:83", false),
		},
	})
	if got, _ := cfg.Store.Get(keyServices); string(got) != plainRecord {
		t.Errorf("earlier releases read %s, want %s", got, plainRecord)
	}
	want := "80 false, 81 true, 82 true, 192.0.2.1:83 true, "
	if got := restored(t, cfg); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// An export that an earlier release has added replaces a proxied one with its port, for good.
func TestExportOfEarlierReleaseStays(t *testing.T) {
	cfg := savedWith(t, savedServices{List: []api.PortService{export(t, "192.0.2.1:80", true), export(t, "81", true)}})
	if err := cfg.Store.Put(keyServices, []byte(plainRecord)); err != nil {
		t.Fatal(err)
	}
	want := "80 false, 81 true, "
	if got := restored(t, cfg); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if err := cfg.Store.Delete(keyServices); err != nil {
		t.Fatal(err)
	}
	want = "81 true, "
	if got := restored(t, cfg); got != want {
		t.Errorf("without the other export, got %s, want %s", got, want)
	}
}

// A damaged record does not take the other with it.
func TestDamagedRecordOfServices(t *testing.T) {
	for key, want := range map[string]string{keyServices: "81 true, ", keyProxied: "80 false, "} {
		cfg := savedWith(t, savedServices{List: []api.PortService{export(t, "80", false), export(t, "81", true)}})
		if err := cfg.Store.Put(key, []byte("{")); err != nil {
			t.Fatal(err)
		}
		if got := restored(t, cfg); got != want {
			t.Errorf("%s is damaged: got %s, want %s", key, got, want)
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
