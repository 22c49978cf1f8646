package hook

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weave.example/weave/internal/api"
)

// From 4.4 on, Podman writes resolv.conf after the hooks. A container that has mounted the file keeps weave's version.
func TestResolvConfWrittenAfterTheHooks(t *testing.T) {
	for name, root := range map[string]string{"mounted": "/@/x/%s/userdata/resolv.conf", "not mounted yet": "/@/other/%s/userdata/resolv.conf.d"} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), strings.Repeat("ab", 32), "userdata")
			engines := filepath.Join(dir, "resolv.conf")
			if err := os.MkdirAll(dir, 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(engines, nil, 0o644); err != nil {
				t.Fatal(err)
			}
			mounted, err := os.Open(engines)
			if err != nil {
				t.Fatal(err)
			}
			defer mounted.Close()
			mounts := "1 2 0:3 / /run rw - tmpfs tmpfs rw\n4 2 0:3 " + fmt.Sprintf(root, strings.Repeat("ab", 32)) + " /merged/etc/resolv.conf rw - tmpfs tmpfs rw\n"
			if err := keepMounted(mounts, engines, "nameserver 169.254.64.53\n"); err != nil {
				t.Fatal(err)
			}
			req := api.HookRequest{State: []byte(`{"id":"a"}`), Config: fmt.Appendf(nil, `{"mounts":[{"destination":"/etc/resolv.conf","source":%q}]}`, engines)}
			finished := make(chan error, 1)
			go func() {
				finished <- FinishFiles(t.Context(), req, api.HookReply{NameServer: "169.254.64.53", Domain: "weave.local."}, func() {})
			}()
			if err := os.WriteFile(engines, []byte("search a.example\nnameserver 10.88.0.1\noptions ndots:2\n"), 0o644); err != nil {
				t.Fatal(err)
			}
			if err := <-finished; err != nil {
				t.Fatal(err)
			}
			want := "nameserver 169.254.64.53\nsearch weave.local a.example\noptions ndots:2\n"
			if text, err := io.ReadAll(mounted); string(text) != want || err != nil {
				t.Errorf("the container has %q, %v", text, err)
			}
			if text, err := os.ReadFile(engines); string(text) != want || err != nil {
				t.Errorf("the engine has %q, %v", text, err)
			}
		})
	}
}
