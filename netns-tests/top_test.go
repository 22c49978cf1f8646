package netnstests

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// TestAllHosts tries status, ps, top and the monitoring files on one network. host1 has the container web. host2 has db, and is restarted.
// host3 has none.
func TestAllHosts(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 3})
	h1, h2, h3 := l.Hosts[0], l.Hosts[1], l.Hosts[2]
	noDocker := "unix://" + filepath.Join(t.TempDir(), "docker.sock")
	launch(t, h1, "--ipalloc-init", "consensus=1", "--runtime", "docker", "--docker-api", noDocker)
	run(t, h1, "prime")
	second := []string{h1.IP, "--no-dns", "--status-addr", h2.IP + ":6782"}
	launch(t, h2, second...)
	launch(t, h3, h1.IP)
	prom := startPrometheus(t, h1, "127.0.0.1:6782", h2.IP+":6782")
	waitMesh(t, l.Hosts...)
	web, db := container(t, h1, "10.2.1.1/24"), container(t, h2, "10.2.1.2/24")
	pings(t, web, "10.2.1.2", soon)
	run(t, h2, "expose") // it now owns addresses, and so is missed while it is down

	t.Run("status and ps", func(t *testing.T) {
		needs(t, "jq")
		o := rootOf(t, h2)
		matches(t, h2, []string{"--all-hosts"}, `^HOST +NAME +VERSION +CONTAINERS +LINKS +PROBLEMS\n`+
			`host1 +`+mac+` +\S+ +1 +2/2 +\d\n(    .*\n)*host2 +`+mac+` +\S+ +1 +2/2 +0\nhost3 +`+mac+` +\S+ +0 +2/2 +0\n$`)
		o.prints(`weave status --all-hosts --json | jq -c 'map([.NickName, .Containers, .Error])'`, `[["host1",1,null],["host2",1,null],["host3",0,null]]`)
		o.prints(`weave status targets --all-hosts`, "host1: none\nhost2: "+h1.IP+"\nhost3: "+h1.IP)
		o.prints(`weave status --json --all-hosts dns | jq -r '.[1].Error'`, "weave was launched with --no-dns: names are not served here")
		o.prints(`weave status --all-hosts connections --json | jq -c 'map(.Status | length)'`, "[2,2,2]")
		o.prints(`for p in '' targets connections peers ipam networks; do weave status $p --json; done | jq -sc 'map(type), [.. | nulls]'`,
			`["object","array","array","array","array","array"]`+"\n[]")
		o.prints(`weave ps --all-hosts | awk '{print $1, $2, $6}'`,
			fmt.Sprintf("HOST CONTAINER ADDRESSES\nhost1 %s 10.2.1.1/24\nhost2 %s 10.2.1.2/24", web.Name, db.Name))
		o.prints(`weave ps 10.2.1.1 --all-hosts --json | jq -r '.[].Containers[].Name'`, web.Name)
		o.prints(`weave ps --json | jq -r '.[].Containers[].Name'`, db.Name)
		if r := o.try("weave ps --all-hosts nosuch " + web.Name); r.RC != 0 || !strings.Contains(r.Stdout, web.Name) || !strings.Contains(r.Stderr, `"nosuch"`) {
			t.Errorf("with an unknown name: %v", r)
		}
	})
	t.Run("top once", func(t *testing.T) {
		needs(t, "jq", "ping")
		flood := exec.CommandContext(t.Context(), "ping", "-q", "-i", "0.05", "10.2.1.2")
		must(t, web.Start(flood))
		t.Cleanup(func() { _ = flood.Wait() }) // the context has killed it
		o := rootOf(t, h1)
		o.prints(`weave top --once --json | jq -c '[.Hosts[].Containers[]?.Rate.Sent > 0]'`, "[true,true]")
		if r := o.try("weave top links --sort name | awk '{print $1, $2}'"); r.Stdout != "FROM TO\nhost1 host2\nhost1 host3\nhost2 host1\nhost2 host3\nhost3 host1\nhost3 host2\n" || r.Stderr != "" {
			t.Errorf("in a pipe: %v", r)
		}
	})
	t.Run("monitoring", func(t *testing.T) {
		_, err := lab.Transfer(web.NS, db.NS, "10.2.1.2:5001", 20e6, settle)
		must(t, err)
		prom.checkFiles(t, h1)
	})
	t.Run("watching across a restart", func(t *testing.T) {
		o := rootOf(t, h2)
		targets, hosts := o.start("exec weave status targets --watch --json"), o.start("exec weave status --watch --json --all-hosts")
		watch, top := onTerminal(t, h2, "status", "--watch", "targets"), onTerminal(t, h2, "top")
		if got := targets.line(); got != `["`+h1.IP+`"]` {
			t.Errorf("the first line is %s", got)
		}
		hosts.line()
		watch.shows(h1.IP)
		top.shows(web.Name + ` +host1 +weave +10\.2\.1\.1`)
		top.press("2")
		top.shows(`host1 +host2 +(kernel|direct)`)
		top.resize(30, 10)
		top.shows(` 1 .* 2 links .* 3  4  5`)
		top.resize(100, 30)
		top.press("1")

		run(t, h2, "stop")
		top.shows("Out of date: weave is")
		matches(t, h1, []string{"targets", "--all-hosts"}, `(?m)^host2: error: .* is not reachable`)
		watch.shows("weave is (not running|restarting)")
		eventually(t, soon, func() error {
			if text, _ := os.ReadFile(targets.stderr); len(text) == 0 {
				return errors.New("status --watch does not warn of the stop")
			}
			return nil
		})
		launch(t, h2, append(second, h3.IP)...)
		late := container(t, h2, "10.2.1.3/24")
		top.shows(late.Name + " +host2")
		watch.shows(h3.IP)
		if got := targets.line(); got != `["`+h1.IP+`","`+h3.IP+`"]` {
			t.Errorf("the second line is %s", got)
		}
		for total := 0; total != 3; {
			var rows []struct{ Containers int }
			must(t, json.Unmarshal([]byte(hosts.line()), &rows))
			total = 0
			for _, r := range rows {
				total += r.Containers
			}
		}

		must(t, targets.cmd.Process.Signal(os.Interrupt))
		if r := targets.wait(); r.RC != 0 || r.Stdout != "" || strings.Count(r.Stderr, "WARNING") != 1 {
			t.Errorf("after Ctrl-C: %v", r)
		}
		watch.press("\x03")
		watch.ends("\r\x1b[2K")
		top.press("q")
		top.ends("\x1b[?25h\x1b[?1049l")
		for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGHUP, syscall.SIGINT} {
			top = onTerminal(t, h2, "top")
			top.shows("CONTAINER")
			must(t, top.cmd.Process.Signal(signal))
			top.ends("\x1b[?25h\x1b[?1049l")
		}
	})
}

// A terminalJob is a weave command on a pseudo-terminal of its own.
type terminalJob struct {
	t       *testing.T
	cmd     *exec.Cmd
	screen  *os.File // the master
	program *os.File
	mode    unix.Termios // before the command

	mu     sync.Mutex
	unseen string // the output since the last match
}

func onTerminal(t *testing.T, h *lab.Host, args ...string) *terminalJob {
	t.Helper()
	screen, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	must(t, err)
	must(t, unix.IoctlSetPointerInt(int(screen.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(int(screen.Fd()), unix.TIOCGPTN)
	must(t, err)
	program, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	must(t, err)
	binary, err := lab.Binary()
	must(t, err)
	j := &terminalJob{t: t, cmd: exec.CommandContext(t.Context(), binary, args...), screen: screen, program: program}
	j.mode = j.termios()
	j.resize(100, 30)
	j.cmd.Env = append(os.Environ(), "WEAVE_STATE_DIR="+h.StateDir, "WEAVE_RUN_DIR="+h.RunDir, "TERM=xterm")
	j.cmd.Stdin, j.cmd.Stdout, j.cmd.Stderr = program, program, program
	j.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	must(t, h.Start(j.cmd))
	var reader sync.WaitGroup
	reader.Go(func() {
		for buf := make([]byte, 4096); ; {
			n, err := screen.Read(buf)
			if err != nil {
				return
			}
			j.mu.Lock()
			j.unseen += string(buf[:n])
			j.mu.Unlock()
		}
	})
	t.Cleanup(func() {
		_ = j.cmd.Wait() // ends has checked it, or the context has killed it
		program.Close()
		reader.Wait()
		screen.Close()
	})
	return j
}

func (j *terminalJob) termios() unix.Termios {
	mode, err := unix.IoctlGetTermios(int(j.screen.Fd()), unix.TCGETS)
	must(j.t, err)
	return *mode
}

func (j *terminalJob) resize(width, height uint16) {
	must(j.t, unix.IoctlSetWinsize(int(j.screen.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Col: width, Row: height}))
}

func (j *terminalJob) press(keys string) {
	_, err := j.screen.WriteString(keys)
	must(j.t, err)
}

// shows waits until the output after the last match matches a pattern.
func (j *terminalJob) shows(pattern string) {
	j.t.Helper()
	re := regexp.MustCompile(pattern)
	eventually(j.t, settle, func() error {
		j.mu.Lock()
		defer j.mu.Unlock()
		at := re.FindStringIndex(j.unseen)
		if at == nil {
			return fmt.Errorf("%v does not show %q in %q", j.cmd.Args, pattern, j.unseen)
		}
		j.unseen = j.unseen[at[1]:]
		return nil
	})
}

// ends checks that the command writes last, succeeds, and leaves the terminal in the mode that it found.
func (j *terminalJob) ends(last string) {
	j.t.Helper()
	j.shows(regexp.QuoteMeta(last) + "$")
	if err := j.cmd.Wait(); err != nil || j.termios() != j.mode {
		j.t.Errorf("%v: %v; the terminal's mode is %+v, was %+v", j.cmd.Args, err, j.termios(), j.mode)
	}
}
