package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/node/config"
)

// A launch that succeeds saves the options that it was given, by the names of their flags, so that any later release can read them.
// Peers and passwords are not among them: they change while the daemon runs, and its state file has them.

// A savedLaunch holds the options of one launch.
type savedLaunch struct {
	Instance string
	Options  []savedOption // from the command line and the environment
	Config   string        `json:",omitempty"` // the configuration file, which --resume reads again
	File     []savedOption `json:",omitempty"` // from that file, in case it is gone
}

type savedOption struct {
	Name, Value string
	Weak        bool `json:",omitempty"` // it was not on the command line, so a variable overrides it
}

func (d dirs) optionsPath() string { return filepath.Join(d.state, "weave.options") }

// markPath returns a file that exists from a launch in the background until `weave stop`. It makes weave come back at boot.
func (d dirs) markPath() string { return filepath.Join(d.state, "weave.boot") }

func (d dirs) marked() bool { return exists(d.markPath()) && d.launched() }

// lastLaunch returns the saved options, or nil if there are none.
func (d dirs) lastLaunch() (*savedLaunch, error) {
	text, err := os.ReadFile(d.optionsPath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	last := new(savedLaunch)
	if err == nil {
		err = json.Unmarshal(text, last)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the options of the last launch (%v): remove %s, and give them again with --resume", err, d.optionsPath())
	}
	return last, nil
}

// save writes the options, and sets or removes the mark.
func (d dirs) save(launch savedLaunch, mark bool) error {
	if !mark {
		if err := d.unmark(); err != nil {
			return err
		}
	}
	text, _ := json.MarshalIndent(launch, "", "\t") // plain data, cannot fail
	if err := replaceFile(d.optionsPath(), string(text)+"\n", 0o600); err != nil {
		return err
	}
	if err := syncPath(d.optionsPath()); err != nil {
		return err
	}
	if mark {
		if err := replaceFile(d.markPath(), "", 0o600); err != nil {
			return err
		}
	}
	return syncPath(d.state)
}

func (d dirs) unmark() error {
	if !exists(d.markPath()) { // on a read-only disk, removing fails even then
		return nil
	}
	return errors.Join(removeExisting(d.markPath()), syncPath(d.state))
}

// syncPath makes a file or a directory survive a power failure.
func syncPath(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Sync()
}

// saveLaunch saves the options of a launch whose daemon answers. A failure is a warning, because the daemon works without them.
func (inv *invocation) saveLaunch(launch savedLaunch, instance string, mark bool) bool {
	launch.Instance = instance
	err := inv.dirs.save(launch, mark)
	if err != nil {
		inv.warn("cannot save this launch for --resume and the next boot: %v", inv.dirs.explain(err))
	}
	return err == nil
}

// givenOptions returns what a launch saves.
func (inv *invocation) givenOptions(c *cli.Context, cfg config.Config) (launch savedLaunch) {
	if path := absolute(inv.file.path); isRereadable(path) {
		launch.Config = path
	}
	tls := c.Bool("tls") || c.Bool("tlsverify")
	for _, row := range launchOptions() {
		name := row.name()
		wanted := row.given(c)
		if row.env == certEnv { // the default depends on HOME, which differs at boot
			wanted = tls || c.IsSet(name)
		}
		if !wanted || row.once || row.choice != "" || row.ignored != "" {
			continue
		}
		values := []string{fmt.Sprint(c.Value(name))}
		if _, repeats := row.flag.(*cli.StringSliceFlag); repeats {
			values = c.StringSlice(name)
		}
		list, weak := &launch.Options, !c.IsSet(name) || slices.ContainsFunc(inv.file.used, func(s setting) bool { return s.name == name && s.weak })
		if inv.file.has(name) {
			list, weak = &launch.File, true
		}
		for _, value := range values {
			if row.path {
				value = absolute(value)
			}
			*list = append(*list, savedOption{name, value, weak})
		}
	}
	// Listeners that made way for another daemon's must do so again at boot, when this one may start first.
	for _, moved := range []savedOption{{"http-addr", cfg.Listeners.HTTP, true}, {"status-addr", cfg.Listeners.Status, true}} {
		if moved.Value != c.String(moved.Name) {
			launch.Options = append(launch.Options, moved)
		}
	}
	return launch
}

// absolute returns path as an absolute path. It leaves "" and "-", which name no file.
func absolute(path string) string {
	if whole, err := filepath.Abs(path); err == nil && path != "" && path != "-" {
		return whole
	}
	return path
}

// isRereadable reports whether path names the same file for another process, unlike a pipe or /dev/stdin.
func isRereadable(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular() && filepath.IsAbs(path) &&
		!slices.ContainsFunc([]string{"/dev/stdin", "/dev/fd/", "/proc/"}, func(own string) bool { return strings.HasPrefix(path, own) })
}

// recallOptions applies the options of the last launch, if this one has --resume. A service also gets them while that launch is marked,
// or if its own file has no options.
func (inv *invocation) recallOptions(c *cli.Context) error {
	service := isService(c)
	if service {
		inv.adoptLaunch()
	}
	path := c.String(configFlag)
	marked := service && inv.dirs.marked() && c.NArg() == 0
	empty := service && path != "" && !hasSettings(path, c)
	if !marked && !empty && !c.Bool("resume") {
		return nil
	}
	last, err := inv.dirs.lastLaunch()
	if last == nil {
		return err
	}
	ownFile := path != "" && path == last.Config // then the file decides on peers and passwords, as without a launch
	inv.file.inherited, inv.file.continued = marked || empty && !ownFile, marked && !ownFile
	if inv.file.continued {
		if path != "" && !empty {
			inv.warn("%s has no effect while the service continues 'weave launch'. To use it: weave stop; then start the service", path)
		}
		_ = c.Set("resume", "true") // the flag exists
	}
	if !inv.file.inherited && !c.Bool("resume") {
		return nil
	}
	options := last.Options
	if inv.file.inherited || !c.IsSet(configFlag) {
		if path = last.Config; !isRereadable(path) {
			if path != "" {
				inv.warn("%s is gone: weave uses the options that it had", path)
			}
			path, options = "", slices.Concat(options, last.File)
		}
		inv.file.recalled = c.Bool("resume")
		_ = c.Set(configFlag, path) // the flag exists
	}
	inv.applySaved(c, options)
	return nil
}

// hasSettings reports whether a configuration file exists and has more than comments.
func hasSettings(path string, c *cli.Context) bool {
	all, err := loadSettings(path, c.Command.Flags)
	return len(all) > 0 || err != nil && !errors.Is(err, fs.ErrNotExist)
}

// applySaved sets the saved options that this launch does not override.
func (inv *invocation) applySaved(c *cli.Context, options []savedOption) {
	given := overridden(c)
	options = slices.DeleteFunc(slices.Clone(options), func(o savedOption) bool { return c.IsSet(o.Name) || o.Weak && given[o.Name] })
	for _, o := range options {
		if findFlag(c.Command.Flags, o.Name) == nil || c.Set(o.Name, o.Value) != nil {
			inv.warn("%s=%s of the last launch is ignored: this release does not know it", dashed(o.Name), o.Value)
			continue
		}
		inv.file.used = append(inv.file.used, setting{name: o.Name, value: o.Value, saved: true, weak: o.Weak})
	}
}
