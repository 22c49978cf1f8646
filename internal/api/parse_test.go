package api

import (
	"fmt"
	"net/netip"
	"net/url"
	"strings"
	"testing"
	"time"
)

func TestParseTarget(t *testing.T) {
	for target, want := range map[string][2]string{
		"host":               {"host", ""},
		"host:6783":          {"host", "6783"},
		"a.b_c-d.example:1":  {"a.b_c-d.example", "1"},
		"10.0.0.1":           {"10.0.0.1", ""},
		"10.0.0.1:65535":     {"10.0.0.1", "65535"},
		"fd00::1":            {"fd00::1", ""},
		"[fd00::1]":          {"fd00::1", ""},
		"[fd00::1]:6783":     {"fd00::1", "6783"},
		"[fe80::1%eth0]:678": {"fe80::1%eth0", "678"},
	} {
		host, port, err := ParseTarget(target)
		if err != nil || host != want[0] || port != want[1] {
			t.Errorf("%q: %q %q %v", target, host, port, err)
		}
	}
	for _, target := range []string{
		"", ":", ":6783", "host:", "host:0", "host:65536", "host:x", "a:b:c", "a b", "host\n", "-x", "http://host",
		"host/path", "[10.0.0.1]:x", "[10.0.0.1]", "a..b", ".a", strings.Repeat("x", 254), "host:+1",
	} {
		_, _, err := ParseTarget(target)
		if err == nil || !strings.Contains(err.Error(), "invalid peer name ") || !strings.Contains(err.Error(), ", should be host[:port]") {
			t.Errorf("%q: %v", target, err)
		}
	}
}

func TestIsAddressArgument(t *testing.T) {
	for arg, want := range map[string]bool{
		"10.2.1.1/24": true, "ip:10.2.1.1/24": true, "net:default": true, "net:10.0.0.0/8": true, "fd00::1/64": true,
		"ip:nonsense": true, "c1": false, "1234": false, "/run/netns/c1": false, "10.2.1.1": false, "a/24": false,
	} {
		if got := IsAddressArgument(arg); got != want {
			t.Errorf("%q: %v", arg, got)
		}
	}
}

func FuzzParseTarget(f *testing.F) {
	for _, seed := range []string{"host", "host:1", "[::1]:6783", "fe80::1%a", "a:b:c", "[", "]:1"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, target string) {
		host, port, err := ParseTarget(target)
		if err != nil {
			return
		}
		// A parsed value survives formatting and parsing again.
		again := host
		if port != "" {
			again = "[" + host + "]:" + port
		}
		if h, p, err := ParseTarget(again); port == "" && (err != nil || h != host || p != "") {
			t.Errorf("%q: %q %q, again %q %q %v", target, host, port, h, p, err)
		}
	})
}

// FuzzParseService parses arbitrary input.
func FuzzParseService(f *testing.F) {
	f.Add("http/tcp/80")
	f.Add("udp/53")
	f.Fuzz(func(t *testing.T, text string) {
		s, err := ParseService(text)
		if err == nil && s.Port == 0 {
			t.Errorf("%q: %+v", url.QueryEscape(text), s)
		}
	})
}

func TestParseServiceID(t *testing.T) {
	for text, want := range map[string]ServiceID{
		"8080":               {Proto: "tcp", Port: 8080},
		"53/udp":             {Proto: "udp", Port: 53},
		"udp/53":             {Proto: "udp", Port: 53},
		"db:udp/53":          {Proto: "udp", Name: "db", Port: 53},
		"192.168.1.1:80":     {Proto: "tcp", Addr: netip.MustParseAddr("192.168.1.1"), Port: 80},
		"[fd00::1]:80/udp":   {Proto: "udp", Addr: netip.MustParseAddr("fd00::1"), Port: 80},
		"0.0.0.0:80":         {Proto: "tcp", Addr: netip.MustParseAddr("0.0.0.0"), Port: 80},
		"db":                 {Proto: "tcp", Name: "db"},
		"db:5432":            {Proto: "tcp", Name: "db", Port: 5432},
		"db.weave.local/udp": {Proto: "udp", Name: "db.weave.local"},
	} {
		id, err := ParseServiceID(text)
		if err != nil || id != want {
			t.Errorf("%s: %+v, %v", text, id, err)
		}
		again, err := ParseServiceID(id.String())
		if err != nil || again != id {
			t.Errorf("%s was written as %s: %+v, %v", text, id, again, err)
		}
	}
	for _, text := range []string{
		"", "/", "/udp", "0", "65536", "80/sctp", "80/tcp/udp", "10.1.1.1", "::1", "[::1]", "10.1.1.1:0", "[fe80::1%eth0]:80", "224.0.0.1:80",
		"db:", "db:0", "db:x", "d b", "-db", ":80", "db:80:80", "80:", "\x00",
	} {
		if id, err := ParseServiceID(text); err == nil {
			t.Errorf("%q is %+v", text, id)
		}
	}
}

func FuzzParseServiceID(f *testing.F) {
	for _, text := range []string{"8080", "[::1]:80/udp", "db:5432", "x/y"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		id, err := ParseServiceID(text)
		if err != nil {
			return
		}
		if again, err := ParseServiceID(id.String()); err != nil || again != id {
			t.Errorf("%q was written as %q: %+v, %v", text, id, again, err)
		}
	})
}

func TestCheckServiceTarget(t *testing.T) {
	for _, good := range []string{"web:80", "10.2.1.1:80", "[fd00::1]:443", "a-b.weave.local:1", "web@host2:80", "[web@02:42:ac:11:00:02]:80"} {
		if err := CheckServiceTarget(good); err != nil {
			t.Error(err)
		}
	}
	for _, bad := range []string{"", "web", ":80", "web:0", "web:http", "fd00::1:80", "w b:80", "web:80:80", "web@:80", "@host2:80", "web@a b:80"} {
		if CheckServiceTarget(bad) == nil {
			t.Errorf("%q is taken for a target", bad)
		}
	}
}

func TestParseLifetime(t *testing.T) {
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{
		"never": 0, "90s": 90 * time.Second, "1h30m": 90 * time.Minute, "30d": 30 * day, "2w": 14 * day, "1.5d": 36 * time.Hour,
		"1w1d12h": 8*day + 12*time.Hour,
	} {
		if got, err := ParseLifetime(text); err != nil || got != Lifetime(want) {
			t.Errorf("%q: %v, %v, want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "0", "0d", "30", "d", "-1h", "1d-1h", "500ms", "1y", "1d1w", "1..2d", "30d\n", "99999w", "15250w2000h"} {
		if got, err := ParseLifetime(text); err == nil {
			t.Errorf("%q: %v, want an error", text, got)
		}
	}
}

func FuzzParseLifetime(f *testing.F) {
	for _, text := range []string{"never", "90s", "1w1.5d12h", "15250w2000h"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		d, err := ParseLifetime(text)
		if err != nil {
			return
		}
		if again, err := ParseLifetime(d.String()); err != nil || again != d || (d == 0) != (text == "never") {
			t.Errorf("%q is %v, which is read as %v, %v", text, d, again, err)
		}
	})
}

func TestHostPorts(t *testing.T) {
	shown := func(list []PortService, err error) string { // PortService.String would show only the ID
		if err != nil {
			return err.Error()
		}
		return fmt.Sprint(list[0].ServiceID, list[0].Targets, list[0].Published, list[0].Import)
	}
	for text, want := range map[string]string{
		"8080:web:80":              "8080 [web:80] true",
		"0.0.0.0:8080:10.2.1.1:1":  "0.0.0.0:8080 [10.2.1.1:1] true",
		"[::1]:53:[fd00::1]:5/udp": "[::1]:53/udp [[fd00::1]:5] true",
	} {
		if got := shown(HostPorts{Publish: []string{text}}.Ports()); got != want+" false" {
			t.Errorf("publish %s: %s, want %s", text, got, want)
		}
		if got := shown(HostPorts{Import: []string{text}}.Ports()); got != want+" true" {
			t.Errorf("import %s: %s, want %s", text, got, want)
		}
	}
	for _, bad := range []string{"", "80", "8080:80", "x:web:80", "80:web:0", "80:w b:80", "80:web:80/sctp", "80:fd00::1:80", "::1:80:web:80"} {
		if _, err := (HostPorts{Publish: []string{bad}}).Ports(); KindOf(err) != KindInvalid {
			t.Errorf("publish %q: %v, want an invalid port", bad, err)
		}
	}
	for text, want := range map[string]string{"8080": "8080 [] false", "127.0.0.1:53/udp": "127.0.0.1:53/udp [] false", "8080:web:80": "8080 [web:80] true"} {
		if got := shown(HideRequest{HostPorts: HostPorts{Publish: []string{text}}}.Ports()); got != want+" false" {
			t.Errorf("hide %s: %s, want %s", text, got, want)
		}
	}
}
