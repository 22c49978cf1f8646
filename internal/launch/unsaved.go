package launch

import (
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/util/wait"
)

// A launch that the state directory cannot take waits in the run directory. There it takes the place of the saved launch, so that a restart
// and --resume continue it. The daemon saves it as soon as it can.

const textUnsaved = "cannot save this launch, so a reboot may lose its options"

// saveTimeout is how long a daemon leaves the saving to the launch command.
const saveTimeout = 5 * time.Second

// A record is what Save takes.
type record struct {
	Launch Saved
	Mark   bool
}

// An unsaved is the file in the run directory. It counts only for the state that it was written for: another state directory may get this
// run directory, and a process with another run directory may save another launch.
type unsaved struct {
	record
	State    string
	Replaces []byte // the file of options in State
}

func (d Dirs) unsavedPath() string { return filepath.Join(d.Run, "weave.unsaved") }

func (d Dirs) writeUnsaved(launch Saved, mark bool) error {
	u := unsaved{record{launch, mark}, d.State, []byte(fileutil.Text(d.optionsPath()))}
	return fileutil.Replace(d.unsavedPath(), fileutil.IndentedJSON(u), 0o600)
}

// readUnsaved returns the launch that waits to be saved, or nil.
func (d Dirs) readUnsaved() *record {
	var u unsaved
	text, err := os.ReadFile(d.unsavedPath())
	if err != nil || json.Unmarshal(text, &u) != nil || u.State != d.State || string(u.Replaces) != fileutil.Text(d.optionsPath()) {
		return nil
	}
	return &u.record
}

// followLaunch waits until the launch command has tried to save its launch, and takes over if that has failed.
func (h *Host) followLaunch(ctx context.Context, r record, log *slog.Logger) {
	limited, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()
	tried := wait.Until(limited, PollInterval, func() bool {
		last, _ := h.Dirs.LastLaunch()
		return last != nil && last.Instance == r.Launch.Instance && h.Dirs.Marked() == r.Mark
	})
	if ctx.Err() == nil && (!tried || h.Dirs.readUnsaved() != nil) {
		h.keepSaving(ctx, r, log)
	}
}

// keepSaving saves a launch. After a failure it tries again in the background, until ctx ends.
func (h *Host) keepSaving(ctx context.Context, r record, log *slog.Logger) {
	_ = failure.Try(ctx, log, func() error { return h.Dirs.Save(r.Launch, r.Mark) }, textUnsaved)
}

// saveAtExit is the daemon's last attempt, because a reboot may follow.
func (d Dirs) saveAtExit() {
	if u := d.readUnsaved(); u != nil {
		_ = d.Save(u.Launch, u.Mark) // the log has the failure
	}
}
