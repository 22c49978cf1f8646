package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/hook"
)

const (
	laterNames  = 30 * time.Second // for Podman to write its resolv.conf
	laterLabels = 5 * time.Minute  // for Podman to let go of the container, and for weave to run
	laterEvery  = time.Second      // between attempts
)

// laterTask is what is left to do about a container once its hook has ended, which Podman waits for.
type laterTask struct {
	State  api.HookRequest
	Reply  api.HookReply // what its resolv.conf is to say
	Unseen string        // why it is not known whether it asks for the network; "": it is attached
}

// startLater runs the task in a detached process. That process must not inherit the hook's output: the runtime waits until it is closed.
func (inv *invocation) startLater(task laterTask) error {
	text, err := json.Marshal(task)
	if err != nil {
		return err
	}
	fd, err := unix.MemfdCreate("weave-hook", unix.MFD_CLOEXEC) // the state may be longer than what a pipe holds
	if err != nil {
		return os.NewSyscallError("memfd_create", err)
	}
	input := os.NewFile(uintptr(fd), "weave-hook")
	defer input.Close()
	if _, err := input.Write(text); err != nil {
		return err
	}
	if _, err := input.Seek(0, io.SeekStart); err != nil {
		return err
	}
	cmd := exec.Command(executable(), "oci-hook", "--stage", stageLater)
	cmd.Dir, cmd.Stdin, cmd.SysProcAttr = "/", input, &syscall.SysProcAttr{Setsid: true}
	watching, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return err
	}
	if task.Unseen == "" { // the container starts soon after Podman has written its files
		_, _ = io.Copy(io.Discard, watching)
	}
	return cmd.Process.Release()
}

// hookLater is that process.
func (inv *invocation) hookLater(ctx context.Context, stdin io.Reader) error {
	var task laterTask
	if err := json.NewDecoder(stdin).Decode(&task); err != nil {
		return err
	}
	h := &hooked{request: task.State}
	if err := json.Unmarshal(task.State.State, h); err != nil {
		return err
	}
	if task.Unseen != "" {
		ctx, cancel := context.WithTimeout(ctx, laterLabels)
		defer cancel()
		return inv.attachLater(ctx, h, task.Unseen)
	}
	ctx, cancel := context.WithTimeout(ctx, laterNames)
	defer cancel()
	if err := hook.FinishFiles(ctx, h.request, task.Reply, func() { _ = os.Stdout.Close() }); err != nil && h.lives() {
		inv.trouble(h, "its /etc/hosts or resolv.conf is incomplete: "+err.Error())
	}
	return nil
}

// lives tells whether the container's first process is still there.
func (h *hooked) lives() bool {
	_, err := os.Stat("/proc/" + strconv.Itoa(h.PID))
	return err == nil
}

// attachLater attaches a running container if its labels, which could not be read before, ask for that.
func (inv *invocation) attachLater(ctx context.Context, h *hooked, unseen string) (err error) {
	if h.request.Name, h.request.Labels, err = podmanInspect(ctx, h.ID); err != nil {
		inv.trouble(h, fmt.Sprintf("if a label of it asks for the network, it did not get it: %s; %v. An annotation is always seen", unseen, err))
		return nil
	}
	wanted, err := hook.Wanted(h.request)
	if err == nil && !wanted {
		return nil
	}
	for told := false; err == nil; {
		var reply api.HookReply
		if reply, _, err = inv.hook(ctx, h.request); err == nil {
			if _, err = hook.WriteFiles(h.request, reply); err == nil {
				inv.trouble(h, "it got the network after it had started, as its labels could not be read before: "+unseen)
				return nil
			}
		}
		if !errors.Is(err, api.ErrNotRunning) && !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			break
		}
		if !told {
			inv.trouble(h, "it started without the network that its labels ask for, and gets it as soon as it can: "+err.Error())
		}
		told, err = true, nil
		select {
		case <-ctx.Done():
		case <-time.After(laterEvery):
		}
		if !h.lives() {
			return nil
		}
	}
	inv.trouble(h, "it runs without the network that its labels ask for: "+err.Error())
	return nil
}
