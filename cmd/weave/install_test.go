package main

import (
	"bytes"
	"debug/elf"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
)

// command runs a program with additional environment variables and returns its output.
func command(t *testing.T, dir string, env []string, name string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}

// repository makes a git repository of the working tree's tracked files, as they are now. Its tag is always the same, so that the build
// cache serves the packages that have not changed.
func repository(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	git := func(args ...string) string {
		return command(t, ".", nil, "git", append([]string{"-c", "user.name=t", "-c", "user.email=t@localhost"}, args...)...)
	}
	git("status") // refreshes the index: stash fails if files differ only in their times or owners
	now := git("stash", "create")
	if now == "" { // nothing differs from the last commit
		now = "HEAD"
	}
	commit := git("commit-tree", "-m", "the tree under test", now+"^{tree}")
	git("init", "-q", "--bare", "--initial-branch=main", dir)
	git("push", "-q", dir, commit+":refs/heads/main", commit+":refs/tags/v0.0.1")
	return dir
}

// `go install` works as soon as the module path leads to a repository. Here git finds the repository on this machine, and a proxy answers
// for the host in the module path. The go command decides on cgo as it does for a user: it enables it if there is a C compiler.
func TestGoInstall(t *testing.T) {
	area.In(t, area.Long)
	if err := exec.Command("git", "rev-parse", "--git-dir").Run(); err != nil {
		skip.Because(t, "this is no git repository, or git is missing:", err)
	}
	module := command(t, ".", nil, "go", "list", "-m")
	host, _, _ := strings.Cut(module, "/")
	const remote = "https://git.invalid/weave"
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodConnect || r.URL.Host != host {
			http.Error(w, "there is no other host here", http.StatusBadGateway)
			return
		}
		_, _ = io.WriteString(w, `<meta name="go-import" content="`+module+` git `+remote+`">`)
	}))
	defer proxy.Close()
	cache := command(t, ".", nil, "go", "env", "GOMODCACHE")
	forget(t, cache, module) // a run that was killed leaves its tree under the same tag
	t.Cleanup(func() { forget(t, cache, module) })
	bin := t.TempDir()
	env := []string{
		"HTTP_PROXY=" + proxy.URL, "HTTPS_PROXY=" + proxy.URL, "http_proxy=", "https_proxy=", "NO_PROXY=", "no_proxy=",
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url." + repository(t) + ".insteadOf", "GIT_CONFIG_VALUE_0=" + remote,
		"GOPRIVATE=" + host, "GOINSECURE=" + host, "GOPROXY=file://" + cache + "/cache/download", "GOSUMDB=off",
		"GOFLAGS=-modcacherw -gcflags=" + module + "/...=-N " + command(t, ".", nil, "go", "env", "GOFLAGS"), "GOBIN=" + bin, "CGO_ENABLED=",
		"GODEBUG=goindex=0", // the index would list the files of an earlier tree with the same tag
	}
	program := filepath.Join(bin, "weave")
	if out := command(t, bin, env, "go", "install", module+"/cmd/weave@latest"); strings.Contains(out, "warning") {
		t.Errorf("go install warns:\n%s", out)
	}
	if out, want := command(t, bin, []string{"WEAVE_RUN_DIR=" + bin, "WEAVE_STATE_DIR=" + bin}, program, "--version"), "weave script "+api.Version+"\nweave "+api.Version; out != want {
		t.Errorf("it says %q; want %q", out, want)
	}
	file, err := elf.Open(program)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	for _, p := range file.Progs {
		if p.Type == elf.PT_INTERP {
			t.Error("the program needs a dynamic loader, which containers of the proxy may lack")
		}
	}
}

// forget removes what the test put into the module cache.
func forget(t *testing.T, cache, module string) {
	t.Helper()
	versions, err := filepath.Glob(filepath.Join(cache, module+"@*"))
	if err != nil {
		t.Fatal(err)
	}
	gone := append(versions, filepath.Join(cache, "cache", "download", module))
	clones, err := filepath.Glob(filepath.Join(cache, "cache", "vcs", "*.info"))
	if err != nil {
		t.Fatal(err)
	}
	for _, info := range clones {
		if text, err := os.ReadFile(info); err == nil && bytes.Contains(text, []byte("git.invalid/weave")) {
			gone = append(gone, info, strings.TrimSuffix(info, ".info"))
		}
	}
	for _, path := range gone {
		if err := os.RemoveAll(path); err != nil {
			t.Error(err)
		}
	}
}
