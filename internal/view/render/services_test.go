package render

import (
	"strings"
	"testing"

	"weave.example/weave/internal/api"
)

// A terminal shows the PROXY protocol. The lines for scripts do not.
func TestServicesWithProxyProtocol(t *testing.T) {
	list := []api.ServiceTarget{{Kind: "export", Proto: "tcp", At: "80", Target: "web:80", Address: "10.32.0.2:80", State: "up", ProxyProtocol: true}}
	if got := Services(list, api.FormText); got != "export tcp 80 web:80 10.32.0.2:80 up\n" {
		t.Errorf("a script gets %q", got)
	}
	if got := Services(list, api.FormTable); !strings.Contains(got, "with the PROXY protocol") {
		t.Errorf("a terminal gets %q", got)
	}
}
