package podman

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"syscall"
	"time"

	"weave.example/weave/runtime"
)

// command returns a command of the local Podman, which needs no service. It ends with ctx or with this process.
func command(ctx context.Context, args ...string) (cmd *exec.Cmd, complaint *lastLine) {
	cmd = exec.CommandContext(ctx, "podman", append([]string{"--remote=false"}, args...)...)
	cmd.Dir = "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) } // a user's Podman may have forked
	cmd.WaitDelay = time.Second
	complaint = &lastLine{}
	cmd.Stderr = complaint
	return cmd, complaint
}

// InspectLocal describes containers without Podman's service. It leaves out those that Podman does not know, and waits for those that it
// is starting.
func InspectLocal(ctx context.Context, ids ...string) (all []runtime.Container, err error) {
	cmd, complaint := command(ctx, append([]string{"container", "inspect", "--"}, ids...)...)
	out, failed := cmd.Output() // Podman prints the others although one is missing
	var found []inspected
	if err := json.Unmarshal(out, &found); err != nil {
		if text := complaint.String(); text != "" {
			failed = errors.New(text)
		}
		if failed == nil {
			failed = err
		}
		return nil, fmt.Errorf("podman container inspect: %w", failed)
	}
	for _, one := range found {
		all = append(all, one.convert("podman"))
	}
	return all, nil
}
