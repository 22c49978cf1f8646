package launch

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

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

	// Implied is set if the launch reads the unit's file, whether or not that exists.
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
func (d Dirs) Marked() bool {
	if u := d.readUnsaved(); u != nil {
		return u.Mark && d.Launched()
	}
	return fileutil.Exists(d.markPath()) && d.Launched()
}

// LastLaunch returns the saved options, or nil if there are none.
func (d Dirs) LastLaunch() (*Saved, error) {
	if u := d.readUnsaved(); u != nil {
		return &u.Launch, nil
	}
	if d.isEmptied() {
		return nil, errors.New("the options of the last launch could not be saved: give them to 'weave launch' again, without --resume")
	}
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

// Save writes the options, and sets or removes the mark. If that fails, it keeps both in the run directory.
func (d Dirs) Save(launch Saved, mark bool) error {
	if err := d.saveInState(launch, mark); err != nil {
		_ = d.writeUnsaved(launch, mark) // the first error says more
		return d.Explain(err)
	}
	return fileutil.Remove(d.unsavedPath())
}

func (d Dirs) saveInState(launch Saved, mark bool) error {
	var unmarked error
	if !mark {
		unmarked = d.removeMark()
	}
	written := d.writeOptions(launch)
	var marked error
	if mark && (d.hasOptionsOf(launch) || d.isEmptied()) { // never the options of another launch
		marked = fileutil.Replace(d.markPath(), "", 0o600)
	}
	return cmp.Or(unmarked, written, marked, fileutil.Sync(d.State))
}

// writeOptions replaces the saved options. A full disk has no room for a second file, so those of another launch are then overwritten, or
// else emptied. Only a read-only disk keeps them.
func (d Dirs) writeOptions(launch Saved) error {
	text, _ := json.MarshalIndent(launch, "", "\t") // plain data, cannot fail
	text = append(text, '\n')
	err := fileutil.Replace(d.optionsPath(), string(text), 0o600)
	if err != nil && !d.hasOptionsOf(launch) && overwrite(d.optionsPath(), text) == nil {
		return nil
	}
	return cmp.Or(err, fileutil.Sync(d.optionsPath()))
}

// hasOptionsOf reports whether the state directory has the options of launch, possibly from an earlier one.
func (d Dirs) hasOptionsOf(launch Saved) bool {
	var old Saved
	if json.Unmarshal([]byte(fileutil.Text(d.optionsPath())), &old) != nil {
		return false
	}
	return slices.Equal(old.Options, launch.Options) && slices.Equal(old.Chosen, launch.Chosen) &&
		old.Config == launch.Config && old.Implied == launch.Implied
}

// isEmptied reports whether writeOptions has emptied the file.
func (d Dirs) isEmptied() bool {
	info, err := os.Stat(d.optionsPath())
	return err == nil && info.Size() == 0
}

// overwrite writes text into the blocks that a file has. If that fails, it empties the file.
func overwrite(path string, text []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.Write(text)
	if err == nil {
		err = cmp.Or(f.Truncate(int64(len(text))), f.Sync())
	}
	if err != nil {
		return errors.Join(err, f.Truncate(0), f.Sync())
	}
	return nil
}

// unmark keeps the last launch from starting at boot.
func (d Dirs) unmark() error {
	var err error
	if u := d.readUnsaved(); u != nil {
		err = d.writeUnsaved(u.Launch, false)
	}
	return errors.Join(d.removeMark(), err)
}

func (d Dirs) removeMark() error {
	if !fileutil.Exists(d.markPath()) { // on a read-only disk, removing fails even then
		return nil
	}
	return errors.Join(fileutil.Remove(d.markPath()), fileutil.Sync(d.State))
}

// saveLaunch saves the options of a launch whose daemon answers. A failure is a warning, because the daemon works without them.
func (h *Host) saveLaunch(launch Saved, mark bool) bool {
	err := h.Dirs.Save(launch, mark)
	if err != nil {
		h.Warn("%s: %v", textUnsaved, err)
	}
	return err == nil
}
