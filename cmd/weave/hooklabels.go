package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/api"
)

// labelled is what could be found out about a container that is about to start.
type containerLabels struct {
	api.HookMemory
	Unseen string // why its labels are not known
}

// findLabels asks the daemon, which knows what was attached before, and then Podman.
func (inv *invocation) findLabels(ctx context.Context, h *hookContainer) (found containerLabels) {
	limited, cancel := context.WithTimeout(ctx, labelsTimeout)
	defer cancel()
	found.HookMemory, _ = inv.client().Remembered(limited, h.ID) // an error is met again where it matters
	if found.Known {
		return found
	}
	var err error
	if found.Name, found.Labels, err = podmanLabels(ctx, h.ID, createdAt(h.Bundle)); err != nil {
		found.Unseen = err.Error()
	}
	return found
}

// createdAt is when a container was made, as the directory of its bundle was made then; long ago where the file system does not keep that.
func createdAt(bundle string) time.Time {
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, bundle, 0, unix.STATX_BTIME, &st); err != nil || st.Mask&unix.STATX_BTIME == 0 {
		return time.Unix(1, 0)
	}
	return time.Unix(st.Btime.Sec, int64(st.Btime.Nsec))
}

// making is the event of a container's making, as Podman writes and prints it.
type createEvent struct {
	ID, Name, Status string
	Time             time.Time
	Attributes       map[string]string // its labels
}

// podmanLabels finds a container's name and labels in the event of its making: while it starts Podman locks it, so that
// inspecting it would wait for ever. podman events reads all that a host has, of which health checks alone make thousands a day: it is
// asked last.
func podmanLabels(ctx context.Context, id string, made time.Time) (name string, labels map[string]string, err error) {
	ctx, cancel := context.WithTimeout(ctx, labelsTimeout)
	defer cancel()
	since := made.Add(-time.Second)
	ev, found := eventInFile(eventsFile(), id, since)
	if !found {
		ev, found, err = eventInJournal(ctx, id)
	}
	if !found && err != nil {
		ev, err = eventOfPodman(ctx, id, since)
	}
	if err == nil && ev.Name == "" {
		err = errors.New("the events of Podman do not reach back to the container's making")
	}
	return ev.Name, ev.Attributes, err
}

// labelsWithoutPodman finds a container's labels where Podman writes its events, while Podman cannot be asked; nil if they are not there.
func labelsWithoutPodman(ctx context.Context, id string) map[string]string {
	ctx, cancel := context.WithTimeout(ctx, labelsTimeout)
	defer cancel()
	ev, found := eventInFile(eventsFile(), id, time.Unix(1, 0))
	if !found {
		ev, _, _ = eventInJournal(ctx, id)
	}
	return ev.Attributes
}

// eventInJournal looks for the event in systemd's journal, by its index. It is an error if the journal has no events of Podman's at all.
func eventInJournal(ctx context.Context, id string) (ev createEvent, found bool, err error) {
	ask := func(args ...string) ([]byte, error) {
		return exec.CommandContext(ctx, "journalctl", append([]string{"--quiet", "--lines=1", "--all", "SYSLOG_IDENTIFIER=podman"}, args...)...).Output()
	}
	text, err := ask("--output=json", "--output-fields=PODMAN_NAME,PODMAN_LABELS", "PODMAN_ID="+id, "PODMAN_EVENT=create")
	var entry struct {
		Name   string `json:"PODMAN_NAME"`
		Labels string `json:"PODMAN_LABELS"`
	}
	if err == nil && len(text) > 0 {
		if err = json.Unmarshal(text, &entry); err == nil && entry.Labels != "" {
			err = json.Unmarshal([]byte(entry.Labels), &ev.Attributes)
		}
		ev.Name = entry.Name
		return ev, err == nil, err
	}
	if err == nil {
		text, err = ask("--output=cat", "PODMAN_TYPE=container")
	}
	if err == nil && len(text) == 0 {
		err = errors.New("the journal has no events of Podman's")
	}
	return ev, false, err
}

// eventOfPodman reads the container's event from `podman events`, which knows where Podman logs. It returns an empty event if none is found.
func eventOfPodman(ctx context.Context, id string, since time.Time) (ev createEvent, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	cmd := exec.CommandContext(ctx, "podman", "events", "--stream=false", "--format", "json",
		"--filter", "container="+id, "--filter", "event=create", "--since", since.Format(time.RFC3339))
	var says bytes.Buffer
	cmd.Stderr = &says
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return ev, fmt.Errorf("podman events: %w", err)
	}
	line, _ := bufio.NewReader(out).ReadBytes('\n')
	if json.Unmarshal(line, &ev) == nil && ev.Name != "" {
		cancel() // it would read on
		_ = cmd.Wait()
		return ev, nil
	}
	err = cmd.Wait()
	switch {
	case ctx.Err() != nil:
		err = fmt.Errorf("podman events: no answer in %v", labelsTimeout)
	case err != nil:
		err = fmt.Errorf("podman events: %w: %s", err, bytes.TrimSpace(says.Bytes()))
	}
	return createEvent{}, err
}

// eventsFile is where Podman writes its events if there is no journal, unless it is told otherwise.
func eventsFile() string {
	if os.Getenv(envRootlessUID) != "" {
		return filepath.Join(os.Getenv("XDG_RUNTIME_DIR"), "libpod/tmp/events/events.log")
	}
	return "/run/libpod/events/events.log"
}

// eventInFile looks for the event in a file that has a line for each, from the end back to a time: podman events would read all.
func eventInFile(path, id string, since time.Time) (ev createEvent, found bool) {
	f, err := os.Open(path)
	if err != nil {
		return ev, false
	}
	defer f.Close()
	end, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return ev, false
	}
	var rest []byte // of a line that begins further in front
	for end > 0 {
		part := make([]byte, min(end, 256<<10))
		end -= int64(len(part))
		if _, err := f.ReadAt(part, end); err != nil {
			return ev, false
		}
		part = append(part, rest...)
		whole := 0
		if end > 0 {
			whole = bytes.IndexByte(part, '\n') + 1
		}
		rest = part[:whole]
		for line := range bytes.Lines(part[whole:]) {
			if bytes.Contains(line, []byte(id)) && json.Unmarshal(line, &ev) == nil && ev.ID == id && ev.Status == "create" {
				return ev, true
			}
			ev = createEvent{}
		}
		line, _, _ := bytes.Cut(part[whole:], []byte("\n"))
		if json.Unmarshal(line, &ev) == nil && ev.Time.Before(since) {
			break
		}
	}
	return createEvent{}, false
}

// podmanInspect finds the same once Podman has started the container, for which it waits.
func podmanInspect(ctx context.Context, id string) (name string, labels map[string]string, err error) {
	out, err := exec.CommandContext(ctx, "podman", "inspect", "--type", "container", id).Output()
	if err != nil {
		if failed, ok := errors.AsType[*exec.ExitError](err); ok {
			err = fmt.Errorf("%w: %s", err, bytes.TrimSpace(failed.Stderr))
		}
		return "", nil, fmt.Errorf("podman inspect: %w", err)
	}
	var found []struct {
		Name   string
		Config struct{ Labels map[string]string }
	}
	if err := json.Unmarshal(out, &found); err != nil {
		return "", nil, fmt.Errorf("podman inspect: %w", err)
	}
	if len(found) != 1 {
		return "", nil, fmt.Errorf("podman inspect tells of %d containers", len(found))
	}
	return found[0].Name, found[0].Config.Labels, nil
}
