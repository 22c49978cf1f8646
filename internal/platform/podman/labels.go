package podman

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/runtime"
	"weave.example/weave/stack/filter"
)

// findLabels asks the daemon, which remembers containers that were attached before, and then looks in Podman's events. The error says why
// the name or the labels are marked as unknown.
func (r *hookRunner) findLabels(ctx context.Context, h *hookContainer) (found api.HookMemory, err error) {
	limited, cancel := context.WithTimeout(ctx, labelsTimeout)
	defer cancel()
	found, _ = client.Call(limited, r.Client(), api.GetHookMemory, api.ContainerRef{ID: h.ID}) // the attach request reports the same error, if it matters
	if found.Known && found.Labels[filter.UnknownLabel] == "" {
		return found, nil
	}
	name, labels, err := podmanLabels(ctx, h.ID, createdAt(h.Bundle))
	switch {
	case errors.Is(err, errRenames):
		labels = filter.Doubted(labels, filter.UnknownNames)
	case err != nil && (found.Known || runtime.Restricted(found.Labels)):
		return found, err
	case err != nil:
		labels = filter.Doubted(nil, filter.UnknownNames, filter.UnknownLabels)
	}
	return api.HookMemory{Known: found.Known, Name: name, Labels: labels}, err
}

// createdAt returns the birth time of a container's bundle directory, or a time long ago if the file system does not record it.
func createdAt(bundle string) time.Time {
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, bundle, 0, unix.STATX_BTIME, &st); err != nil || st.Mask&unix.STATX_BTIME == 0 {
		return time.Unix(1, 0)
	}
	return time.Unix(st.Btime.Sec, int64(st.Btime.Nsec))
}

// A createEvent is Podman's event for the creation of a container, as Podman logs and prints it.
type createEvent struct {
	ID, Name, Status string
	Time             time.Time
	Attributes       map[string]string // the container's labels
}

// podmanLabels returns a container's labels from its create event, and its name from that or its last rename event. `podman inspect` would
// block forever, because Podman locks a container while it starts. `podman events` is the last resort: it reads all events of the host, and
// health checks alone add thousands a day.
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

// LabelsFromEvents returns a container's labels from Podman's event log, or marks them as unknown. It is for callers that cannot run Podman.
func LabelsFromEvents(ctx context.Context, id string) map[string]string {
	ctx, cancel := context.WithTimeout(ctx, labelsTimeout)
	defer cancel()
	ev, found := eventInFile(eventsFile(), id, time.Unix(1, 0))
	if !found {
		ev, found, _ = eventInJournal(ctx, id)
	}
	if !found {
		return filter.Doubted(nil, filter.UnknownLabels)
	}
	return ev.Attributes
}

// eventInJournal looks up the create event in the index of systemd's journal. It returns an error if the journal has no events from Podman
// at all.
func eventInJournal(ctx context.Context, id string) (ev createEvent, found bool, err error) {
	ask := func(args ...string) ([]byte, error) {
		cmd := exec.CommandContext(ctx, "journalctl", append([]string{"--quiet", "--lines=1", "--all", "SYSLOG_IDENTIFIER=podman"}, args...)...)
		// The socket is that of the container's unit. journalctl would report it ready before the container runs.
		cmd.Env = slices.DeleteFunc(os.Environ(), func(entry string) bool { return strings.HasPrefix(entry, "NOTIFY_SOCKET=") })
		return cmd.Output()
	}
	text, err := ask("--lines=all", "--output=json", "--output-fields=PODMAN_EVENT,PODMAN_NAME,PODMAN_LABELS", "PODMAN_ID="+id,
		"PODMAN_EVENT=create", "PODMAN_EVENT=rename")
	if err == nil && len(text) > 0 {
		return journalEvent(text)
	}
	if err == nil {
		text, err = ask("--output=cat", "PODMAN_TYPE=container")
	}
	if err == nil && len(text) == 0 {
		err = errors.New("the journal has no events from Podman")
	}
	return ev, false, err
}

// journalEvent decodes the journal's entries for a container's creation and renames.
func journalEvent(text []byte) (ev createEvent, found bool, err error) {
	for line := range bytes.Lines(text) {
		var entry struct {
			Event  string `json:"PODMAN_EVENT"`
			Name   string `json:"PODMAN_NAME"`
			Labels string `json:"PODMAN_LABELS"`
		}
		err = json.Unmarshal(line, &entry)
		if err == nil && entry.Event != "rename" && entry.Labels != "" {
			err = json.Unmarshal([]byte(entry.Labels), &ev.Attributes)
		}
		if err != nil {
			return createEvent{}, false, err
		}
		found = found || entry.Event != "rename"
		if found {
			ev.Name = entry.Name
		}
	}
	return ev, found, nil
}

// renamesTimeout bounds the search for renames in the events that follow a container's creation. Tests raise it.
var renamesTimeout = 300 * time.Millisecond

var errRenames = errors.New("podman events: too many events to find the container's present name")

// eventOfPodman reads the create event from `podman events`, which knows where Podman logs. It returns the zero createEvent if the log lacks
// that event. It returns the event and errRenames if the container may have a newer name.
func eventOfPodman(ctx context.Context, id string, since time.Time) (ev createEvent, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	cmd := exec.CommandContext(ctx, "podman", "events", "--stream=false", "--format", "json",
		"--filter", "container="+id, "--filter", "event=create", "--filter", "event=rename", "--since", since.Format(time.RFC3339))
	var says bytes.Buffer
	cmd.Stderr = &says
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return ev, fmt.Errorf("podman events: %w", err)
	}
	events := json.NewDecoder(out)
	if events.Decode(&ev) == nil && ev.Status == "create" && ev.Name != "" {
		defer time.AfterFunc(renamesTimeout, cancel).Stop()
		for renamed := (createEvent{}); events.Decode(&renamed) == nil; {
			ev.Name = renamed.Name
		}
		if cmd.Wait() != nil {
			return ev, errRenames
		}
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

// eventsFile returns the default path of Podman's event log on hosts without a journal.
func eventsFile() string {
	if os.Getenv(envRootlessUID) != "" {
		return filepath.Join(os.Getenv("XDG_RUNTIME_DIR"), "libpod/tmp/events/events.log")
	}
	return "/run/libpod/events/events.log"
}

// eventInFile searches Podman's event log for the create event, from the end back to since. `podman events` would read the whole file.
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
	var renamed string
	var rest []byte // the end of a line that starts in the previous part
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
		for _, line := range slices.Backward(slices.Collect(bytes.Lines(part[whole:]))) {
			ev = createEvent{}
			if !bytes.Contains(line, []byte(id)) || json.Unmarshal(line, &ev) != nil || ev.ID != id {
				continue
			}
			if ev.Status == "rename" {
				renamed = cmp.Or(renamed, ev.Name)
			}
			if ev.Status == "create" {
				ev.Name = cmp.Or(renamed, ev.Name)
				return ev, true
			}
		}
		line, _, _ := bytes.Cut(part[whole:], []byte("\n"))
		if json.Unmarshal(line, &ev) == nil && ev.Time.Before(since) {
			break
		}
	}
	return createEvent{}, false
}

// podmanInspect returns a container's name and labels. It blocks until Podman has started the container.
func podmanInspect(ctx context.Context, id string) (name string, labels map[string]string, err error) {
	out, err := exec.CommandContext(ctx, "podman", "inspect", "--type", "container", id).Output()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		return "", nil, fmt.Errorf("podman inspect: %w: %s", err, bytes.TrimSpace(failed.Stderr))
	}
	var found []struct {
		Name   string
		Config struct{ Labels map[string]string }
	}
	if err := cmp.Or(err, json.Unmarshal(out, &found)); err != nil {
		return "", nil, fmt.Errorf("podman inspect: %w", err)
	}
	if len(found) != 1 {
		return "", nil, fmt.Errorf("podman inspect returned %d containers", len(found))
	}
	return found[0].Name, found[0].Config.Labels, nil
}
