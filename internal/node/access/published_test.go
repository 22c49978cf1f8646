package access

import (
	"fmt"
	"strings"
	"testing"

	"weave.example/weave/internal/api"
)

func TestReplacing(t *testing.T) {
	for _, c := range []struct{ had, port, left, warnings string }{
		{"80:web:80", "80:web:80", "[80 [web:80]]", ""},
		{"80:web:80", "80:api:80", "[80 [api:80]]", "port 80 to api:80 replaces port 80 to web:80"},
		{"80:web:80 80:web:80/udp", "127.0.0.1:80:api:80", "[80/udp [web:80]] and it", "port 127.0.0.1:80 to api:80 replaces port 80 to web:80"},
		{"127.0.0.1:80:web:80", "127.0.0.2:80:api:80", "[127.0.0.1:80 [web:80]] and it", ""},
		{"127.0.0.1:80:a:1 127.0.0.2:80:b:1", "80:c:1", "[] and it", "port 80 to c:1 replaces port 127.0.0.1:80 to a:1; port 80 to c:1 replaces port 127.0.0.2:80 to b:1"},
	} {
		all, err := api.HostPorts{Publish: strings.Fields(c.port + " " + c.had)}.Ports()
		if err != nil {
			t.Fatal(err)
		}
		list, warnings, add := replacing(all[1:], all[0])
		var shown []any
		for _, p := range list {
			shown = append(shown, p.ServiceID, p.Targets)
		}
		got := fmt.Sprint(shown)
		if add {
			got += " and it"
		}
		if got != c.left || strings.Join(warnings, "; ") != c.warnings {
			t.Errorf("%s after %s: got %s, %q", c.port, c.had, got, warnings)
		}
	}
}
