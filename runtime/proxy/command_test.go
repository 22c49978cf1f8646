package proxy

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"os"
	osexec "os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// sleeper runs this test's program as a shim that waits, with these arguments, until the test ends.
func sleeper(t *testing.T, args ...string) int {
	t.Helper()
	cmd := osexec.Command("/proc/self/exe")
	cmd.Args, cmd.Env = args, []string{"TEST_SLEEPER=1", "PATH=/no/such:/usr/bin:/bin"}
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		in.Close()
		_ = cmd.Wait()
	})
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	return cmd.Process.Pid
}

func TestMain(m *testing.M) {
	if os.Getenv("TEST_SLEEPER") != "" {
		fmt.Println("here")
		_, _ = io.Copy(io.Discard, os.Stdin)
		return
	}
	os.Exit(m.Run())
}

// TestMissing checks that a command that cannot run gets Docker's error text.
func TestMissing(t *testing.T) {
	dir := t.TempDir()
	plain := filepath.Join(dir, "plain")
	if err := os.WriteFile(plain, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for command, want := range map[string]string{
		"sh": "", "/bin/sh": "", "./sh": "", "nosuch": `exec: "nosuch": executable file not found in $PATH`,
		"/no/such": `exec: "/no/such": stat /no/such: no such file or directory`, plain + "/x": `exec: "` + plain + `/x": stat ` + plain + `/x: not a directory`,
		plain: `exec: "` + plain + `": permission denied`, dir: `exec: "` + dir + `": is a directory: permission denied`,
	} {
		if got := processOf(sleeper(t, shimPath, command, "x")).missing(); got != want {
			t.Errorf("%s: got %s, want %s", command, got, want)
		}
	}
	if got := processOf(sleeper(t, "nosuch")).missing() + (process{"/proc/none"}).missing(); got != "" {
		t.Errorf("one that does not wait: %s", got)
	}
}

// TestProcessOfWaits checks that a process is examined only after its exec, however late that is. A subshell stands in for the runtime.
func TestProcessOfWaits(t *testing.T) {
	cmd := osexec.Command("sh", "-c", "(sleep 0.3; exec sleep 60) >/dev/null 2>&1 & echo $!")
	out, err := cmd.Output()
	pid, _ := strconv.Atoi(strings.TrimSpace(string(out)))
	if err != nil || pid <= 0 {
		t.Fatalf("sh printed %q: %v", out, err)
	}
	defer func() { _ = syscall.Kill(pid, syscall.SIGKILL) }()
	if got := strings.Join(processOf(pid).Args(), " "); got != "sleep 60" {
		t.Errorf("the process runs %q, want sleep 60", got)
	}
}

// TestStartMissing checks that the client gets the error and the container is stopped. An exec in a container that does not wait is
// unchanged.
func TestStartMissing(t *testing.T) {
	var asked []string
	pid := sleeper(t, shimPath, "nosuch")
	n := &network{}
	cfg := settings(t)
	cfg.Network = n
	socket := run(t, cfg, engineOf(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			fmt.Fprintf(w, `{"Config":{"Entrypoint":["/w/w"]},"Mounts":[{"Destination":"/w"}],"State":{"Pid":%d}}`, pid)
			return
		}
		body, _ := io.ReadAll(r.Body)
		asked = append(asked, r.URL.Path+string(body))
		w.WriteHeader(http.StatusNoContent)
	})))
	code, text := post(t, socket, "/containers/a/start", "")
	if code != http.StatusBadRequest || !strings.Contains(text, `exec: \"nosuch\": executable file not found in $PATH`) {
		t.Errorf("%d %s", code, text)
	}
	post(t, socket, "/containers/a/exec", `{"Cmd":["ls"]}`)
	pid = sleeper(t, "program")
	post(t, socket, "/containers/a/exec", `{"Cmd": ["ls"]}`)
	want := `/containers/a/start /containers/a/stop /containers/a/exec{"Cmd":["/w/w","ls"],"Env":["WEAVE_EXEC=1"]} /containers/a/exec{"Cmd": ["ls"]}`
	if got := strings.Join(asked, " "); got != want || len(n.asked) > 0 {
		t.Errorf("the engine was asked %s, the network %q", got, n.asked)
	}
}

// TestStartMissed checks the same for a container that exited before the proxy looked. If its own program exited with that code, the start
// succeeded. A container that the engine removes meanwhile does not count as lacking its program. The engine may be slow to notice the exit,
// or be about to restart the container.
func TestStartMissed(t *testing.T) {
	const gone = 1 << 30 // above every PID
	looked, began := map[string]int{}, time.Now()
	socket := run(t, settings(t), engineOf(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name := strings.Split(r.URL.Path, "/")[2]
		switch {
		case r.Method == http.MethodHead && r.URL.Query().Get("path") == "/bin/sh":
			w.Header().Set("X-Docker-Container-Path-Stat", base64.StdEncoding.EncodeToString([]byte(`{"name":"sh","mode":134218239,"linkTarget":"/bin/dash"}`)))
		case r.Method == http.MethodHead, r.Method == http.MethodGet && name == "removed" && looked[name] == 3:
			w.WriteHeader(http.StatusNotFound)
		case r.Method == http.MethodGet:
			status := "exited"
			if looked[name]++; name == "removing" && looked[name] > 3 {
				status = name
			}
			pid := 0
			if looked[name] < 3 || name == "slow" && time.Since(began) < 1500*time.Millisecond {
				pid = gone
			}
			fmt.Fprintf(w, `{"Config":{"Entrypoint":["/w/w"],"Cmd":[%q],"Env":["PATH=/usr/bin:/bin"]},"Mounts":[{"Destination":"/w"}],`+
				`"State":{"Status":%q,"Running":%v,"Pid":%d,"ExitCode":127}}`, name, status, pid != 0 || name == "restarting", pid)
		default:
			w.WriteHeader(http.StatusNoContent)
		}
	})))
	for name, want := range map[string]int{
		"sh": http.StatusNoContent, "removed": http.StatusNoContent, "removing": http.StatusNoContent,
		"nosuch": http.StatusBadRequest, "slow": http.StatusBadRequest, "restarting": http.StatusBadRequest,
	} {
		if code, text := post(t, socket, "/containers/"+name+"/start", ""); code != want {
			t.Errorf("%s: %d %s", name, code, text)
		}
	}
}
