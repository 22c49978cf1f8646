package shim

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/runtime"
)

const (
	// EnvTimeout names the variable that makes the network a requirement for a container. Its value is how long to wait before failing, in
	// the format of spelling.ParseDuration; 0 means no limit.
	EnvTimeout = runtime.EnvWait
	// EnvExec names the variable with which the proxy marks a command that is executed in a running container. The shim removes it.
	EnvExec = "WEAVE_EXEC"

	// defaultTimeout is how long a container without EnvTimeout waits before its program starts without the network.
	defaultTimeout = 2 * time.Minute
	defaultPath    = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin" // Docker's default

	// Exit codes are those of a shell (POSIX, Shell Command Language, 2.8.2) and of docker run.
	codeFailed, codeNoExec, codeNotFound, codeSignal = 1, 126, 127, 128
)

// Main waits for the network and then executes args[1:]. It returns only on failure, with an exit code.
func Main(args, environ []string, stderr io.Writer) int {
	return run(args, environ, stderr, defaultTimeout)
}

func run(args, environ []string, stderr io.Writer, timeout time.Duration) int {
	if len(args) < 2 {
		fmt.Fprintln(stderr, "weave: there is no command to run")
		return codeFailed
	}
	// The first process of a container ignores signals for which it has no handler (pid_namespaces(7)).
	exitOn(syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT)
	limit, required := limitOf(environ, stderr)
	if !required {
		limit = timeout
	}
	w := want{self: args[0], executed: slices.ContainsFunc(environ, isExecMark), limit: limit, required: required}
	switch ready := w.wait(stderr); {
	case ready:
	case required:
		fmt.Fprintf(stderr, "weave: waited %v for weave to attach this container to its network. Is weave running on this host?\n"+
			"See 'weave status' and its log there; 'weave launch --resume' starts it. %s=10m waits longer.\n", limit, EnvTimeout)
		return codeFailed
	default:
		fmt.Fprintf(stderr, "weave: waited %v for weave to attach this container to its network; %s starts without it.\n"+
			"'weave launch --resume' on this host attaches it.\n", limit, args[1])
	}
	code, err := execute(args[1:], slices.DeleteFunc(slices.Clone(environ), isExecMark))
	fmt.Fprintf(stderr, "exec: %q: %v\n", args[1], err) // Docker's wording
	return code
}

func isExecMark(v string) bool { return strings.HasPrefix(v, EnvExec+"=") }

// exitOn makes the process exit on these signals. The handlers end with exec.
func exitOn(signals ...os.Signal) {
	got := make(chan os.Signal, 1)
	signal.Notify(got, signals...)
	go func() {
		if s, ok := (<-got).(syscall.Signal); ok {
			os.Exit(codeSignal + int(s))
		}
	}()
}

// limitOf returns the value of EnvTimeout, where 0 means no limit. It returns false if the variable is unset or invalid.
func limitOf(environ []string, stderr io.Writer) (time.Duration, bool) {
	text := lookup(environ, EnvTimeout)
	if text == "" {
		return 0, false
	}
	d, err := spelling.ParseDuration(text)
	if err != nil || d < 0 {
		fmt.Fprintf(stderr, "weave: %s=%q is no duration such as 30s and is ignored\n", EnvTimeout, text)
		return 0, false
	}
	return d, true
}

func lookup(environ []string, name string) string {
	value, _ := runtime.Container{Env: environ}.Getenv(name)
	return value
}

// execute looks up a command as Docker does and executes it. It returns only on failure, with a shell's exit code.
func execute(args, environ []string) (int, error) {
	if strings.Contains(args[0], "/") {
		if _, err := os.Stat(args[0]); err != nil {
			return exitCode(err)
		}
		return exitCode(syscall.Exec(args[0], args, environ))
	}
	for dir := range strings.SplitSeq(cmp.Or(lookup(environ, "PATH"), defaultPath), ":") {
		file := cmp.Or(dir, ".") + "/" + args[0]
		if info, err := os.Stat(file); err != nil || info.IsDir() {
			continue
		}
		if err := syscall.Exec(file, args, environ); !errors.Is(err, fs.ErrPermission) {
			return exitCode(err)
		}
	}
	return codeNotFound, errors.New("executable file not found in $PATH")
}

func exitCode(err error) (int, error) {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return codeNotFound, err
	}
	return codeNoExec, err
}
