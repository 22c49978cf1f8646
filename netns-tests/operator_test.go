package netnstests

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

// An operator types commands on a host, as root or as an ordinary user. weave is in its PATH, and dir is its working directory.
type operator struct {
	t    *testing.T
	host *lab.Host
	user *lab.User // nil for root
	dir  string
}

func rootOf(t *testing.T, h *lab.Host) operator {
	t.Helper()
	o := operator{t: t, host: h, dir: t.TempDir()}
	binary, err := lab.Binary()
	must(t, err)
	must(t, os.Symlink(binary, filepath.Join(o.dir, "weave")))
	return o
}

func userOf(t *testing.T, h *lab.Host) operator {
	t.Helper()
	u, err := h.NewUser()
	if errors.Is(err, lab.ErrNoUsers) {
		skip.Because(t, err)
	}
	must(t, err)
	return operator{t, h, u, u.Home}
}

// asRootAndUser runs a test twice, each time with an operator on the first of some new hosts.
func asRootAndUser(t *testing.T, hosts int, test func(*testing.T, operator, *lab.Lab)) {
	for name, of := range map[string]func(*testing.T, *lab.Host) operator{"root": rootOf, "user": userOf} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t, lab.Config{Hosts: hosts})
			test(t, of(t, l.Hosts[0]), l)
		})
	}
}

// A job is a shell command that an operator has started, in a process group of its own.
type job struct {
	t      *testing.T
	cmd    *exec.Cmd
	stdin  io.WriteCloser
	stdout *bufio.Reader
	stderr string // path of a file, which no descendant can hold open like a pipe
}

// start starts a shell command. The test's end kills its process group.
func (o operator) start(line string) *job {
	o.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	o.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, "sh", "-c", line)
	cmd.Env = append(os.Environ(), "WEAVE_STATE_DIR="+o.host.StateDir, "WEAVE_RUN_DIR="+o.host.RunDir)
	if o.user != nil {
		cmd = o.user.Command(ctx, cmd.Args...)
	}
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.Dir, cmd.SysProcAttr.Setpgid = o.dir, true
	cmd.Env = append(cmd.Env, "PATH="+o.dir+":/usr/sbin:/usr/bin:/sbin:/bin", "NO_PROXY=*", "no_proxy=*")
	stderr, err := os.CreateTemp(o.t.TempDir(), "")
	must(o.t, err)
	defer stderr.Close()
	stdout, written, err := os.Pipe()
	must(o.t, err)
	defer written.Close()
	j := &job{t: o.t, cmd: cmd, stdout: bufio.NewReader(stdout), stderr: stderr.Name()}
	j.stdin, err = cmd.StdinPipe()
	cmd.Stdout, cmd.Stderr = written, stderr
	must(o.t, err, stdout.SetReadDeadline(time.Now().Add(3*time.Minute)), withDefaultSignals(func() error { return o.host.Start(cmd) }))
	o.t.Cleanup(func() {
		if cmd.ProcessState == nil {
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
			_ = cmd.Wait()
		}
		stdout.Close()
	})
	return j
}

// dispositions is held while withDefaultSignals changes what this process does with signals.
var dispositions sync.Mutex

// withDefaultSignals calls start, whose processes then ignore neither SIGHUP nor SIGINT. They would inherit that if the tests run under
// nohup or in a script's background. Exec resets only a caught signal.
func withDefaultSignals(start func() error) error {
	dispositions.Lock()
	defer dispositions.Unlock()
	for _, sig := range []os.Signal{syscall.SIGHUP, syscall.SIGINT} {
		if signal.Ignored(sig) {
			signal.Notify(make(chan os.Signal, 1), sig)
			defer signal.Ignore(sig)
		}
	}
	return start()
}

// line returns the job's next line of output.
func (j *job) line() string {
	j.t.Helper()
	text, err := j.stdout.ReadString('\n')
	if err != nil {
		j.t.Fatalf("%v: %v", err, j.wait())
	}
	return strings.TrimSuffix(text, "\n")
}

// wait closes the job's input and waits until it and its output have ended.
func (j *job) wait() lab.Result {
	j.stdin.Close()
	out, err := io.ReadAll(j.stdout)
	_ = j.cmd.Wait() // the exit code is reported
	stderr, _ := os.ReadFile(j.stderr)
	return lab.Result{Args: j.cmd.Args, Stdout: string(out), Stderr: string(stderr), RC: j.cmd.ProcessState.ExitCode(), Err: err}
}

// try runs a shell command.
func (o operator) try(line string) lab.Result { return o.start(line).wait() }

// does runs a shell command that must succeed, and returns its output.
func (o operator) does(line string) string {
	o.t.Helper()
	return good(o.t, o.try(line))
}

// prints checks the output of a shell command that must succeed.
func (o operator) prints(line, want string) {
	o.t.Helper()
	if got := o.does(line); got != want {
		o.t.Errorf("%s printed\n%s\nwant\n%s", line, got, want)
	}
}

// write creates an executable file in the working directory.
func (o operator) write(name, text string) {
	o.t.Helper()
	must(o.t, lab.WriteProgram(filepath.Join(o.dir, name), []byte(text)))
}

var markers atomic.Int32

// An idler is an idle process that a weave command has started.
type idler struct {
	*job
	*lab.NS
	dir string // in /proc
}

// idle starts an idle process with a command such as "weave run --", and opens its namespaces.
func (o operator) idle(prefix string) idler {
	o.t.Helper()
	marker := fmt.Sprintf("idler-%d", markers.Add(1))
	r := idler{job: o.start("exec " + prefix + " sh -c 'echo; read x' " + marker)}
	r.line()
	all, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range all {
		if args, _ := os.ReadFile(dir + "/cmdline"); bytes.HasPrefix(args, []byte("sh\x00")) && bytes.HasSuffix(args, []byte(marker+"\x00")) {
			ns, err := lab.NSOf(dir)
			must(o.t, err)
			o.t.Cleanup(func() { ns.Close() })
			r.NS, r.dir = ns, dir
			return r
		}
	}
	o.t.Fatalf("%s started no process", prefix)
	return r
}

// state returns the letter that ps shows for the process, or "" if it has ended.
func (r idler) state() string { return processState(r.dir) }

// processState is like idler.state for the process with a directory in /proc.
func processState(dir string) string {
	stat, _ := os.ReadFile(dir + "/stat")
	_, after, _ := strings.Cut(string(stat), ") ")
	return strings.Trim(after[:min(len(after), 1)], "Z")
}

// gone waits until the process has ended.
func (r idler) gone() {
	r.t.Helper()
	eventually(r.t, soon, func() error {
		if state := r.state(); state != "" {
			return fmt.Errorf("%s is still in the state %s", r.dir, state)
		}
		return nil
	})
}

// passesSignals checks that a command such as "weave run --" passes on signals, descriptors and exit codes.
func (o operator) passesSignals(prefix string) {
	o.t.Helper()
	needs(o.t, "python3", "nohup")
	// The program has no handlers: Python would postpone one whose signal arrives just before a blocking call until that call returns.
	o.write("signals.py", `import signal
awaited = signal.SIGINT, signal.SIGHUP, signal.SIGUSR1
signal.pthread_sigmask(signal.SIG_BLOCK, awaited)
print("ready", flush=True)
while True:
    print(signal.Signals(signal.sigwait(awaited)).name, flush=True)
`)
	j := o.start("exec " + prefix + " python3 signals.py")
	j.line()
	pid := j.cmd.Process.Pid
	// A terminal sends Ctrl-C to the whole group. If it arrived twice, it would be read in place of a later signal.
	for _, step := range []struct {
		to   int
		sig  syscall.Signal
		want string
	}{{pid, syscall.SIGINT, "SIGINT"}, {pid, syscall.SIGHUP, "SIGHUP"}, {-pid, syscall.SIGINT, "SIGINT"}} {
		must(o.t, syscall.Kill(step.to, step.sig))
		if got := j.line(); got != step.want {
			o.t.Errorf("%s: the program got %s, want %s", prefix, got, step.want)
		}
	}
	must(o.t, lab.Steadily(300*time.Millisecond, func() error { return syscall.Kill(pid, 0) }), syscall.Kill(pid, syscall.SIGTERM))
	if r := j.wait(); r.RC != 128+int(syscall.SIGTERM) || r.Stdout != "" {
		o.t.Errorf("after SIGTERM: %v", r)
	}
	o.prints("exec nohup "+prefix+` sh -c 'kill -HUP 0; echo survives'`, "survives")
	o.prints(`echo in | `+prefix+` sh -c 'cat; printf %s "$0" | od -An -tx1 >&3; exit 42' "$(printf '\377')" 3>&1; echo $?`, "in\n ff\n42")
	o.prints(prefix+` nosuch 2>&1; echo $?`, "weave: nosuch: command not found; check PATH, or give a path such as ./nosuch\n127")
	o.prints(prefix+` 'echo a' 2>&1; echo $?`, "weave: echo a: command not found; give the program and each of its arguments separately\n127")
}
