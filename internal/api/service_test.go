package api

import (
	"fmt"
	"strings"
	"testing"
)

func TestProxiedServiceIsATCPExport(t *testing.T) {
	for text, want := range map[string]string{
		"8080":       "true <nil>",
		"[::1]:8080": "true <nil>",
		"53/udp":     "uses UDP; export it without --proxy-protocol",
		"db:5432":    "is an import",
	} {
		s := ProxiedService{PortService{Targets: []string{"web:80"}}}
		if err := s.Set(text); err != nil {
			t.Fatal(err)
		}
		err := s.Complete()
		if got := fmt.Sprint(s.ProxyProtocol, err); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}
