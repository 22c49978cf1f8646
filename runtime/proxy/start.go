package proxy

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/proc"
)

const (
	killTimeout = 20 * time.Second // for ending a container that cannot run or be attached
	exitTimeout = 10 * time.Second // for a busy engine to notice that a container has exited
	exitPoll    = 5 * time.Millisecond

	codeNoExec, codeNotFound = 126, 127 // the shim's exit codes if its command cannot run
)

// checkCommand stops a started container whose command cannot run, and returns the error that Docker would give. Docker cannot detect that
// itself, because it only starts the shim.
func (p *Proxy) checkCommand(ctx context.Context, c call) *reply {
	info, ok := p.engine.container(ctx, c)
	if !ok || !info.waits() {
		return nil
	}
	main := processOf(info.State.Pid)
	why := main.missing()
	// The container may already have been attached and have exited. The engine notices that a moment later.
	for began := time.Now(); why == "" && main.ended(); time.Sleep(exitPoll) {
		if info, ok = p.engine.container(ctx, c); !ok || time.Since(began) > exitTimeout {
			return nil
		}
		if info.State.Running && info.State.Pid != 0 { // a container that awaits its restart counts as running, but has no process
			main = processOf(info.State.Pid)
			why = main.missing()
			continue
		}
		if code := info.State.ExitCode; code != codeNoExec && code != codeNotFound {
			return nil
		}
		command := append(info.Config.Entrypoint[1:], info.Config.Cmd...)
		why = missing(command, info.Config.Env, func(name string) (uint32, error) { return p.engine.stat(ctx, c, name) })
		// With --rm the container may be gone by now, and the engine reports that like a missing file.
		if info, ok = p.engine.container(ctx, c); !ok || info.State.Status == "removing" || info.State.Status == "dead" {
			return nil
		}
		break
	}
	if why == "" {
		return nil
	}
	if err := p.engine.end(ctx, c, "stop", "?t=1", http.StatusNotModified); err != nil {
		p.cfg.Log.Warn("cannot stop a container whose command cannot run", "container", c.id, "err", err)
	}
	return failure(c, http.StatusBadRequest, "unable to start container process: "+why)
}

// awaitAttach waits until a started container is attached. If attaching fails, it kills the container, unless that was already running, and
// returns an error for the client. After AttachLimit it lets the client go. The container is then attached as soon as an address is
// available; until then the shim delays its program and says why.
func (p *Proxy) awaitAttach(ctx context.Context, c call, status int) *reply {
	if status != http.StatusNotModified {
		if refusal := p.checkCommand(ctx, c); refusal != nil {
			return refusal
		}
	}
	limited, cancel := context.WithTimeout(ctx, p.cfg.AttachLimit)
	defer cancel()
	err := p.cfg.Network.Attach(limited, c.id)
	if err == nil || ctx.Err() != nil {
		return nil
	}
	if limited.Err() != nil {
		p.cfg.Log.Warn("a started container is still waiting to be attached", "container", c.id, "since", p.cfg.AttachLimit)
		return nil
	}
	text := fmt.Sprintf("weave cannot attach container %s: %v", c.id, err)
	p.cfg.Log.Warn("cannot attach a started container", "container", c.id, "err", err)
	if status != http.StatusNotModified {
		if err := p.engine.end(ctx, c, "kill", "", http.StatusConflict); err != nil {
			p.cfg.Log.Warn("cannot kill a container that is not attached", "container", c.id, "err", err)
		}
	}
	return failure(c, http.StatusInternalServerError, text)
}

// process is the /proc directory of a container's main process. Failing to read it is never an error: the shim then reports a bad command
// itself, later.
type process struct{ proc.Dir }

// An engine reports a container as started while its process still runs the runtime's code. These times govern the wait for the exec.
const execTimeout, execPoll = 5 * time.Second, time.Millisecond

// processOf returns a container's main process, as soon as that has executed its first program.
func processOf(pid int) process {
	p := process{proc.Of(pid)}
	for began := time.Now(); p.starting() && time.Since(began) < execTimeout; {
		time.Sleep(execPoll)
	}
	return p
}

// starting reports whether the process has yet to complete an exec. See proc_pid_stat(5).
func (p process) starting() bool {
	const exiting, forkedWithoutExec = 0x4, 0x40 // the kernel's PF_EXITING and PF_FORKNOEXEC
	s := p.Stat()
	loading := s.StartCode == 0 // exec sets it after the arguments and the environment
	return s.State != "" && s.Flags&exiting == 0 && (s.Flags&forkedWithoutExec != 0 || loading)
}

// waiting returns the command that the shim is waiting to run, or nil if that already runs. Under an init (--init), the shim is the only
// child.
func (p process) waiting() (command []string, known bool) {
	all := p.Args()
	for i, w := range all {
		if w != shimPath {
			continue
		}
		if i == 0 {
			return all[1:], true
		}
		if ids := strings.Fields(p.Text(fmt.Sprintf("task/%d/children", p.PID()))); len(ids) == 1 {
			return process{proc.Dir("/proc/" + ids[0])}.waiting()
		}
		return nil, false
	}
	return nil, len(all) > 0
}

// ended reports whether the process has exited.
func (p process) ended() bool { return len(p.Args()) == 0 }

// missing returns why the command of a waiting container cannot run, or "".
func (p process) missing() string {
	command, _ := p.waiting()
	return missing(command, p.Environ(), p.stat)
}

// missing returns Docker's error text for a command that cannot run. It returns "" if the command can run, or if that is unknown.
func missing(command, environ []string, stat func(string) (mode uint32, err error)) string {
	if len(command) == 0 {
		return ""
	}
	name := command[0]
	switch {
	case filepath.IsAbs(name):
		mode, err := stat(name)
		switch {
		case absent(err):
			return fmt.Sprintf("exec: %q: stat %s: %v", name, name, err)
		case err == nil && mode&unix.S_IFMT == unix.S_IFDIR:
			return fmt.Sprintf("exec: %q: is a directory: permission denied", name)
		case err == nil && mode&0o111 == 0:
			return fmt.Sprintf("exec: %q: permission denied", name)
		}
		return ""
	case strings.Contains(name, "/"):
		return ""
	}
	for _, v := range environ {
		list, ok := strings.CutPrefix(v, "PATH=")
		if !ok {
			continue
		}
		for dir := range strings.SplitSeq(list, ":") {
			if !filepath.IsAbs(dir) {
				return ""
			}
			mode, err := stat(filepath.Join(dir, name))
			if !absent(err) && (err != nil || mode&unix.S_IFMT != unix.S_IFDIR) {
				return ""
			}
		}
		return fmt.Sprintf("exec: %q: executable file not found in $PATH", name)
	}
	return ""
}

func absent(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) }
