package run

import (
	"fmt"
	"testing"
)

var ports = map[string]string{
	"8888": "{tcp invalid IP 8888 8888}", "8080:80": "{tcp invalid IP 8080 80}", "5353:53/udp": "{udp invalid IP 5353 53}",
	"127.0.0.1:8888": "{tcp 127.0.0.1 8888 8888}", "[::1]:1:2/tcp": "{tcp ::1 1 2}",
	"": "", "0": "", "65536": "", "80:0": "", "1:2:3": "", "web:80": "", "80/sctp": "", "1.2.3:80": "", "::1:80": "",
}

func TestParsePort(t *testing.T) {
	for text, want := range ports {
		if port, err := ParsePort(text); (err != nil) != (want == "") || err == nil && fmt.Sprint(port) != want {
			t.Errorf("%q: got %v, %v, want %s", text, port, err, want)
		}
	}
}

func FuzzParsePort(f *testing.F) {
	for text := range ports {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if p, err := ParsePort(text); err == nil && (p.Outside == 0 || p.Inside == 0 || p.Network != "tcp" && p.Network != "udp") {
			t.Errorf("%q: got %v", text, p)
		}
	})
}
