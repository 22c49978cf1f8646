package hook

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"weave.example/weave/internal/api"
)

// From 4.4 on, Podman writes resolv.conf after the hooks. The container then gets weave's domain, and keeps the engine's servers.
func TestResolvConfWrittenAfterTheHooks(t *testing.T) {
	path := filepath.Join(t.TempDir(), "resolv.conf")
	mounted, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer mounted.Close()
	req := api.HookRequest{State: []byte(`{"id":"a"}`), Config: fmt.Appendf(nil, `{"mounts":[{"destination":"/etc/resolv.conf","source":%q}]}`, path)}
	reply := api.HookReply{Domain: "weave.local."}
	if later, err := WriteFiles(req, reply); !later || err != nil {
		t.Fatalf("WriteFiles: %v, %v; want it to leave the file for later", later, err)
	}
	finished := make(chan error, 1)
	go func() { finished <- FinishFiles(t.Context(), req, reply, func() {}) }()
	if err := os.WriteFile(path, []byte("search a.example\nnameserver 10.88.0.1\noptions ndots:2\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := <-finished; err != nil {
		t.Fatal(err)
	}
	if text, err := io.ReadAll(mounted); string(text) != "nameserver 10.88.0.1\nsearch weave.local a.example\noptions ndots:2\n" || err != nil {
		t.Errorf("the container has %q, %v", text, err)
	}
}
