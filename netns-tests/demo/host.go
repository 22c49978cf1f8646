package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"

	"weave.example/weave/netns-tests/lab"
)

// A host runs commands as root, or as an ordinary user if the demo is unprivileged.
type host struct {
	*lab.Host
	user *lab.User // nil for root
	env  []string
}

func newHost(h *lab.Host, env []string) (*host, error) {
	if !lab.Ordinary() {
		dirs := []string{"WEAVE_STATE_DIR=" + h.StateDir, "WEAVE_RUN_DIR=" + h.RunDir}
		return &host{Host: h, env: slices.Concat(env, dirs)}, nil
	}
	user, err := h.NewUser()
	if err != nil {
		return nil, err
	}
	path := []string{"PATH=" + user.Home + ":" + h.Lab().Dir} // the lab recognises a user's daemon by its copy of weave
	return &host{Host: h, user: user, env: slices.Concat(env, user.Env(), path)}, nil
}

func (h *host) String() string { return fmt.Sprint("host", h.Index) }

// command returns a shell that runs line in a session of its own. The end of ctx kills its process group.
func (h *host) command(ctx context.Context, line string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", line)
	if h.user != nil {
		cmd = h.user.Command(ctx, cmd.Args...)
	}
	cmd.Dir = "/"
	cmd.Env = h.env
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

func (h *host) run(ctx context.Context, line string) (result, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	screen, tty, err := openTerminal()
	if err != nil {
		return result{}, err
	}
	defer screen.Close()
	cmd := h.command(ctx, line)
	cmd.Stdout = tty
	cmd.Stderr = tty
	err = h.Start(cmd)
	tty.Close()
	if err != nil {
		return result{}, err
	}
	text, _ := io.ReadAll(screen) // a terminal ends with EIO
	_ = cmd.Wait()                // the caller judges the exit code
	return result{strings.ReplaceAll(string(text), "\r\n", "\n"), cmd.ProcessState.ExitCode()}, ctx.Err()
}

// background shows and starts a command that runs until the demo ends.
func (h *host) background(ctx context.Context, line string) error {
	prompt(h, line+" &")
	cmd := h.command(ctx, "exec "+line) // a shell would print "Killed" at the end
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stdout
	return h.Start(cmd)
}

// logTail returns the last lines of the daemon's log.
func (h *host) logTail() string {
	log := h.Log()
	if h.user != nil {
		log = h.user.Log()
	}
	lines := slices.Collect(strings.Lines(log))
	return strings.Join(lines[max(0, len(lines)-5):], "")
}
