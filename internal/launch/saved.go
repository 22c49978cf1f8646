package launch

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"weave.example/weave/internal/util/fileutil"
)

// A launch that succeeds saves the options that it was given, by the names of their flags, so that any later release can read them.
// Peers and passwords are not among them: they change while the daemon runs, and its state file has them.

// A Saved holds the options of one launch.
type Saved struct {
	Instance string
	Options  []SavedOption // from the command line and the environment
	Config   string        `json:",omitempty"` // the configuration file, which --resume reads again
	File     []SavedOption `json:",omitempty"` // from that file, in case it is gone

	// Implied is set if the launch reads the unit's file, whether or not that exists. Releases before 0.5.0 did not read it.
	Implied bool `json:",omitempty"`
	// Chosen lists what the command line gave in place of that file: "peers", "secret" or both.
	Chosen []string `json:",omitempty"`
}

// A SavedOption is one value of a flag, by the flag's name.
type SavedOption struct {
	Name, Value string
	Weak        bool `json:",omitempty"` // it was not on the command line, so a variable overrides it
}

func (d Dirs) optionsPath() string { return filepath.Join(d.State, "weave.options") }

// markPath returns a file that exists from a launch in the background until `weave stop`. It makes weave come back at boot.
func (d Dirs) markPath() string { return filepath.Join(d.State, "weave.boot") }

// Marked reports whether the saved launch is to start again at boot.
func (d Dirs) Marked() bool { return fileutil.Exists(d.markPath()) && d.Launched() }

// LastLaunch returns the saved options, or nil if there are none.
func (d Dirs) LastLaunch() (*Saved, error) {
	text, err := os.ReadFile(d.optionsPath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	last := new(Saved)
	if err == nil {
		err = json.Unmarshal(text, last)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the options of the last launch (%v): remove %s, and give them again with --resume", err, d.optionsPath())
	}
	return last, nil
}

// Save writes the options, and sets or removes the mark.
func (d Dirs) Save(launch Saved, mark bool) error {
	if !mark {
		if err := d.unmark(); err != nil {
			return err
		}
	}
	text, _ := json.MarshalIndent(launch, "", "\t") // plain data, cannot fail
	if err := fileutil.Replace(d.optionsPath(), string(text)+"\n", 0o600); err != nil {
		return err
	}
	if err := fileutil.Sync(d.optionsPath()); err != nil {
		return err
	}
	if mark {
		if err := fileutil.Replace(d.markPath(), "", 0o600); err != nil {
			return err
		}
	}
	return fileutil.Sync(d.State)
}

func (d Dirs) unmark() error {
	if !fileutil.Exists(d.markPath()) { // on a read-only disk, removing fails even then
		return nil
	}
	return errors.Join(fileutil.Remove(d.markPath()), fileutil.Sync(d.State))
}

// saveLaunch saves the options of a launch whose daemon answers. A failure is a warning, because the daemon works without them.
func (h *Host) saveLaunch(launch Saved, instance string, mark bool) bool {
	launch.Instance = instance
	err := h.Dirs.Save(launch, mark)
	if err != nil {
		h.Warn("cannot save this launch for --resume and the next boot: %v", h.Dirs.Explain(err))
	}
	return err == nil
}
