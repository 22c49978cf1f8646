package main

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

//go:embed init.sh
var initScript []byte

// boot starts a guest, runs a shell command in it as root, copies its output and waits until the guest powers off. A non-zero exit code is
// an error. share is the only directory of the machine that the guest can write to.
func boot(ctx context.Context, o options, share, command string) error {
	for name, text := range map[string]string{"init": string(initScript), "command": command + "\n", "output": "", "code": ""} {
		if err := os.WriteFile(filepath.Join(share, name), []byte(text), 0o755); err != nil {
			return err
		}
	}
	cmd, err := kernelGuest(o, share)
	if err != nil {
		return err
	}
	console, err := os.Create(filepath.Join(share, "console"))
	if err != nil {
		return err
	}
	defer console.Close()
	cmd.Stdout, cmd.Stderr = console, console
	return runGuest(ctx, cmd, &watcher{out: os.Stdout, share: share, silence: o.silence, off: offTime}, o.timeout)
}

// offTime is how long a guest may take to power off.
const offTime = 10 * time.Second

// runGuest runs a guest until it powers off. It kills a guest that hangs or exceeds timeout.
func runGuest(ctx context.Context, cmd *exec.Cmd, w *watcher, timeout time.Duration) error {
	cmd.WaitDelay = 5 * time.Second
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM} // a guest may be several processes
	if err := cmd.Start(); err != nil {
		return err
	}
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	limit := time.AfterFunc(timeout, func() { end(fmt.Errorf("it has taken %v; -timeout allows more", timeout)) })
	defer limit.Stop()
	var waiting sync.WaitGroup
	waiting.Go(func() { end(cmp.Or(cmd.Wait(), errors.New("it has turned itself off"))) })
	end(w.watch(ctx))
	_ = unix.Kill(-cmd.Process.Pid, unix.SIGKILL) // fails if all have exited
	waiting.Wait()
	code, err := os.ReadFile(filepath.Join(w.share, "code"))
	return errors.Join(err, explain(context.Cause(ctx), strings.TrimSpace(string(code)), w.share))
}

// kernelGuest returns the command that boots the guest. User Mode Linux uses the machine's root file system, and runs init.sh from the
// shared directory as init. A kernel panic ends it.
func kernelGuest(o options, share string) (*exec.Cmd, error) {
	if info, err := os.Stat(o.kernel); err != nil || !info.IsDir() {
		return exec.Command(o.kernel, "mem="+o.memory, "root=/dev/root", "rootfstype=hostfs", "rootflags=/", "ro", "seccomp=auto",
			"init="+filepath.Join(share, "init"), "share="+share, "uml_dir="+share, "quiet", "con=null", "con0=null,fd:1", "panic=-1"), nil
	}
	d, err := findDebian(o.kernel)
	if err != nil {
		return nil, err
	}
	return d.guest(o, share)
}

// explain returns an error that describes how a guest ended, or nil if its command succeeded.
func explain(failed error, code, share string) error {
	if n, err := strconv.Atoi(code); err == nil {
		if n == 0 {
			return nil
		}
		return fmt.Errorf("the command in the guest ended with code %d", n)
	}
	console, _ := os.ReadFile(filepath.Join(share, "console"))
	text := string(console)
	if len(text) > 4000 {
		text = "…" + text[len(text)-4000:]
	}
	return fmt.Errorf("the guest did not end its command: %w\n%s", failed, text)
}

// quote quotes s as one shell word.
func quote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }
