package podman

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/api/left"
	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/platform/podman/hook"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/internal/view/console"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/sandbox"
	"weave.example/weave/stack/filter"
)

const (
	maxHookInput   = 1 << 20          // bytes of the runtime's state
	hookTimeout    = 90               // seconds that the runtime waits for the hook
	addressTimeout = 10 * time.Second // for an address from other hosts; meanwhile Podman locks the container, which blocks `podman ps`
	reasonLead     = 2 * time.Second  // how long before addressTimeout the hook asks what the daemon waits for
	busyTimeout    = 25 * time.Second // for a daemon that is at work
)

// labelsTimeout bounds the wait for the engine's answer, because the container waits too. Tests raise it.
var labelsTimeout = 2 * time.Second

// stageLater is not an OCI stage. It selects the detached process that continues after the hook has ended.
const stageLater = "later"

// A hookContainer is a container as the OCI runtime describes it to a hook.
type hookContainer struct {
	ID, Status, Bundle string
	PID                int
	request            api.HookRequest
}

// A hookRunner is one run of the hook. It uses only the Streams and the Dirs of its Host.
type hookRunner struct{ launch.Host }

// RunHook is the hook that an OCI runtime runs before a container's process starts and after it has ended. It calls the daemon of d. With
// all it attaches every container.
func RunHook(ctx context.Context, out console.Streams, d launch.Dirs, stage string, all bool) error {
	r := &hookRunner{launch.Host{Streams: out, Dirs: d.OnThisMachine()}}
	if stage == stageLater {
		return r.hookLater(ctx, os.Stdin)
	}
	ctx, cancel := context.WithTimeout(ctx, (hookTimeout-2)*time.Second)
	defer cancel()
	h, err := readHook(os.Stdin, all)
	if err != nil {
		return fmt.Errorf("weave: %w", err)
	}
	if !hook.IsContainerID(h.ID) {
		return nil // a step of podman build
	}
	if h.Status == "stopped" || h.PID == 0 { // the container has ended
		if _, err = client.Call(ctx, r.Client(), api.Hook, h.request); errors.Is(err, client.ErrNotRunning) {
			left.ForgetResident(r.Dirs.Run, h.ID)
			return nil
		}
		return err
	}
	reply, err := r.hookStart(ctx, h)
	if err == nil {
		err = r.writeNames(h, reply)
	}
	if err != nil {
		r.reportTrouble(h, "it does not start: "+err.Error())
		tellPodman("weave: " + err.Error())
		return console.Exit(console.CodeFailed, "weave: "+err.Error()) // the prefix marks it among the runtime's messages
	}
	return nil
}

// hookStart attaches a container that asks for the network or was attached before. It only announces other containers.
func (r *hookRunner) hookStart(ctx context.Context, h *hookContainer) (api.HookReply, error) {
	var none api.HookReply
	known, unseen := r.findLabels(ctx, h)
	h.request.Name, h.request.Labels = known.Name, known.Labels
	asked := h.request
	asked.Labels = maps.Clone(asked.Labels)
	delete(asked.Labels, filter.UnknownLabel) // weave's own mark
	for _, why := range hook.Ignored(asked) {
		r.reportTrouble(h, why)
	}
	wanted, err := hook.Wanted(h.request)
	switch {
	case err != nil:
		return none, err
	case !wanted && unseen != nil:
		reply, err := r.announce(ctx, h)
		if err != nil {
			return none, err
		}
		return reply, r.startLater(laterTask{State: h.request, Unseen: unseen.Error()})
	case !wanted && !known.Known:
		return r.announce(ctx, h)
	}
	all := h.request.All
	if runtime.Restricted(h.request.Labels) { // it must not start without its rules
		wanted, all = true, false
	}
	reply, why, err := r.attach(ctx, h.request, wanted && !all)
	if err != nil && (!wanted || all) { // it starts all the same
		r.leaveNote(h)
	}
	switch {
	case err == nil && unseen != nil:
		return reply, r.startLater(laterTask{State: h.request, Unseen: unseen.Error(), Attached: true})
	case err == nil:
		return reply, nil
	case !wanted: // it was attached with `weave attach`
		r.reportTrouble(h, "it starts without the network that it had: "+err.Error()+why)
		return none, nil
	case errors.Is(err, client.ErrNotRunning) && all:
		r.reportTrouble(h, "weave is not running: the container starts without its network")
		return none, nil
	case errors.Is(err, context.DeadlineExceeded) && all:
		r.reportTrouble(h, fmt.Sprintf("weave has no address for this container yet%s. It starts without the network and is attached as soon as there is one", why))
		return none, nil
	case errors.Is(err, context.DeadlineExceeded):
		err = fmt.Errorf("the container asks for weave's network, but there was no address for it in time%s. Start it again when there is one", why)
	case errors.Is(err, client.ErrNotRunning):
		err = errors.New("the container asks for weave's network, but weave is not running: start it with 'weave launch --resume'")
	}
	return none, err
}

// writeNames writes the container's name files according to the daemon's reply. If Podman has yet to write its own, a detached process
// finishes the job.
func (r *hookRunner) writeNames(h *hookContainer, reply api.HookReply) error {
	later, err := hook.WriteFiles(h.request, reply)
	if err != nil || !later {
		return err
	}
	return r.startLater(laterTask{State: h.request, Reply: reply})
}

// attach asks the daemon to attach the container. After a timeout, why says what the daemon was waiting for. A container that can start
// without the network waits less long.
func (r *hookRunner) attach(ctx context.Context, req api.HookRequest, needed bool) (reply api.HookReply, why string, err error) {
	starting, limit := ctx, busyTimeout
	if !needed {
		var cancel func()
		starting, cancel = context.WithTimeout(ctx, addressTimeout)
		defer cancel()
		limit = addressTimeout
	}
	r.Dirs.AwaitStart(starting)
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	// Ask while the request is still pending: afterwards the daemon has no reason to report.
	reasons := make(chan string, 1)
	look := time.AfterFunc(addressTimeout-reasonLead, func() {
		reason := r.WaitReason(ctx)
		if reasons <- reason; reason != "" {
			time.AfterFunc(reasonLead, cancel)
		}
	})
	defer look.Stop()
	if reply, err = client.Call(limited, r.Client(), api.Hook, req); err != nil && limited.Err() != nil && ctx.Err() == nil {
		if !look.Stop() {
			why = <-reasons
		}
		err = context.DeadlineExceeded
	}
	return reply, why, err
}

// reportTrouble writes a problem to the daemon's log, directly if no daemon runs. Not every runtime shows the output of its hooks.
func (r *hookRunner) reportTrouble(h *hookContainer, text string) {
	ctx, cancel := context.WithTimeout(context.Background(), labelsTimeout)
	defer cancel()
	t := api.HookTrouble{ID: h.ID, Name: h.request.Name, Text: text}
	if client.Do(ctx, r.Client(), api.LogHookTrouble, t) != nil {
		r.Dirs.SideLog("warning").Warn(hook.ProblemMessage, "container", t.Name, "id", t.ID, "why", t.Text)
	}
}

// tellPodman makes Podman show why a container does not start under crun, which discards the output of hooks. Podman shows crun's own
// stderr if crun's log holds more than the one JSON object that Podman expects, so tellPodman writes to both.
func tellPodman(text string) {
	if out, err := os.Readlink("/proc/self/fd/2"); err != nil || out != os.DevNull {
		return
	}
	runtime := fmt.Sprintf("/proc/%d/fd/", os.Getppid())
	open, _ := os.ReadDir(runtime)
	for _, fd := range open {
		if path, err := os.Readlink(runtime + fd.Name()); err == nil && filepath.Base(path) == "oci-log" {
			for _, path := range []string{path, runtime + "2"} {
				if f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0); err == nil {
					_, _ = f.WriteString(text + "\n")
					f.Close()
				}
			}
		}
	}
}

// readHook reads the runtime's state from stdin, and the bundle's config.json.
func readHook(stdin io.Reader, all bool) (*hookContainer, error) {
	state, err := io.ReadAll(io.LimitReader(stdin, maxHookInput))
	if err != nil {
		return nil, fmt.Errorf("read the runtime's state: %w", err)
	}
	h := &hookContainer{request: api.HookRequest{Engine: "podman", All: all, State: state}}
	if err := json.Unmarshal(state, h); err != nil {
		return nil, fmt.Errorf("read the runtime's state (is this run as an OCI hook?): %w", err)
	}
	if h.request.Config, err = os.ReadFile(filepath.Join(h.Bundle, "config.json")); err != nil {
		return nil, fmt.Errorf("read the bundle: %w", err)
	}
	return h, nil
}

const (
	laterFilesTimeout  = 30 * time.Second // for Podman to write its resolv.conf
	laterLabelsTimeout = 5 * time.Minute  // for Podman to unlock the container, and for the daemon to run
	laterRetryInterval = time.Second      // between attempts
)

// A laterTask is the work that remains after the hook has ended. The hook cannot do it, because Podman waits for the hook.
type laterTask struct {
	State  api.HookRequest
	Reply  api.HookReply // what to write to the container's resolv.conf
	Unseen string        // why the name or the labels could not be read; "" if the task is to write Reply

	Attached bool // it has the network all the same
}

// startLater runs the task in a detached process. That process must not inherit the hook's output: the runtime waits until it is closed.
func (r *hookRunner) startLater(task laterTask) error {
	text, err := json.Marshal(task)
	if err != nil {
		return err
	}
	input, err := fileutil.InMemory("weave-hook") // the state may not fit in a pipe's buffer
	if err != nil {
		return err
	}
	defer input.Close()
	if _, err := input.WriteAt(text, 0); err != nil { // leaves the offset at the start, where the process reads
		return err
	}
	cmd := exec.Command(sandbox.Executable(), "oci-hook", "--stage", stageLater)
	cmd.Dir, cmd.Stdin, cmd.SysProcAttr = "/", input, &syscall.SysProcAttr{Setsid: true}
	watching, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return err
	}
	if task.Unseen == "" { // wait until the process watches the files: the container starts soon after Podman writes them
		_, _ = io.Copy(io.Discard, watching)
	}
	return cmd.Process.Release()
}

// hookLater is the process that startLater starts.
func (r *hookRunner) hookLater(ctx context.Context, stdin io.Reader) error {
	var task laterTask
	if err := json.NewDecoder(stdin).Decode(&task); err != nil {
		return err
	}
	h := &hookContainer{request: task.State}
	if err := json.Unmarshal(task.State.State, h); err != nil {
		return err
	}
	if task.Unseen != "" {
		ctx, cancel := context.WithTimeout(ctx, laterLabelsTimeout)
		defer cancel()
		if trouble := r.attachLater(ctx, h, task); trouble != "" {
			r.reportTrouble(h, trouble)
		}
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, laterFilesTimeout)
	defer cancel()
	if err := hook.FinishFiles(ctx, h.request, task.Reply, func() { _ = os.Stdout.Close() }); err != nil && h.alive() {
		r.reportTrouble(h, "its /etc/hosts or resolv.conf is incomplete: "+err.Error())
	}
	return nil
}

// alive reports whether the container's first process still exists.
func (h *hookContainer) alive() bool { return fileutil.Exists("/proc/" + strconv.Itoa(h.PID)) }

// attachLater tells the daemon the labels that the hook could not read. That attaches the running container if they ask for it. It returns
// the text for the log, or "" if there is nothing to report.
func (r *hookRunner) attachLater(ctx context.Context, h *hookContainer, task laterTask) string {
	const failed = "it runs without the network that its labels ask for: "
	var err error
	h.request.Name, h.request.Labels, err = podmanInspect(ctx, h.ID)
	if err != nil && task.Attached {
		return fmt.Sprintf("cannot read its name and labels, so every deny rule that may match it applies: %s; %v", task.Unseen, err)
	}
	if err != nil {
		return fmt.Sprintf("cannot read its labels, so it runs without the network even if they ask for it: %s; %v. Use an annotation instead", task.Unseen, err)
	}
	if runtime.Restricted(h.request.Labels) && !runtime.Restricted(task.State.Labels) {
		const late = "its labels restrict it, but could not be read before its start: "
		_, err := runPodman(ctx, "kill", h.ID)
		if err == nil {
			return late + task.Unseen + ". It is killed; create it again, with Podman's event log on"
		}
		r.reportTrouble(h, late+"cannot kill it: "+err.Error())
	}
	wanted, err := hook.Wanted(h.request)
	if err != nil {
		return failed + err.Error()
	}
	if !wanted || task.Attached {
		if _, err := r.announce(ctx, h); err != nil {
			return "weave has not taken over its name and labels: " + err.Error()
		}
		return ""
	}
	for first := true; first || h.alive(); first = false {
		reply, _, err := r.attach(ctx, h.request, false)
		if err == nil {
			_, err = hook.WriteFiles(h.request, reply)
		}
		switch {
		case err == nil:
			return "it got the network after it had started, as its labels could not be read before: " + task.Unseen
		case !errors.Is(err, client.ErrNotRunning) && !errors.Is(err, context.DeadlineExceeded), ctx.Err() != nil:
			return failed + err.Error()
		case first:
			r.reportTrouble(h, "it started without the network that its labels ask for, and gets it as soon as it can: "+err.Error())
		}
		wait.Sleep(ctx, laterRetryInterval)
	}
	return ""
}
