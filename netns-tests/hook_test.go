package netnstests

import (
	"fmt"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
)

// A container whose hook has stopped waiting for an address still gets one when an address becomes free.
func TestHookWithoutAddress(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	m := machines(t, 1)[0]
	good(t, m.Weave("launch", "--ipalloc-range", "10.32.0.0/30"))
	for _, name := range []string{"one", "two"} {
		good(t, m.Run("ip", "netns", "add", name))
		good(t, m.Weave("attach", name))
	}
	// Act as an OCI runtime whose container is a process in a namespace. Podman is not in PATH, so the hook finds no labels.
	state := fmt.Sprintf(`{"ociVersion":"1.0.2","id":"%s","status":"creating","pid":'$pid',"bundle":"/run/bundle"}`, strings.Repeat("ab", 32))
	pid := good(t, m.Run("sh", "-c", `mkdir /run/bundle && echo '{"linux":{"namespaces":[{"type":"network","path":"/run/netns/container"}]}}' >/run/bundle/config.json
		ip netns add container; ip netns exec container sleep 1000 >/dev/null 2>&1 & pid=$!
		until [ "$(readlink /proc/$pid/exe)" = "$(readlink -f "$(command -v sleep)")" ]; do :; done
		echo '`+state+`' | timeout -s KILL 2 env PATH=/none `+weaveCommand(t, m)[0]+` oci-hook --all >/dev/null 2>&1
		echo $pid`))
	if out := good(t, m.Run("ip", "-n", "container", "-o", "link")); strings.Contains(out, "ethwe") {
		t.Fatalf("there was an address for\n%s", out)
	}
	good(t, m.Weave("detach", "two"))
	eventually(t, settle, func() error {
		if r := m.Run("nsenter", "-t", pid, "-n", "ip", "-4", "-o", "addr"); !strings.Contains(r.Stdout, "ethwe") {
			return fmt.Errorf("the container has %v", r)
		}
		return nil
	})
}
