package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/util/fileutil"
)

// givenOptions returns what a launch saves.
func (inv *invocation) givenOptions(c *cli.Context, cfg config.Config) (saved launch.Saved) {
	if inv.file.inherited && !inv.file.implied {
		return *inv.file.last
	}
	if path := absolute(inv.file.path); isRereadable(path) {
		saved.Config = path
	}
	saved.Implied, saved.Chosen = inv.file.implied, inv.file.chosen
	tls := c.Bool("tls") || c.Bool("tlsverify")
	for _, row := range launchOptions() {
		name := row.name()
		wanted := row.given(c)
		if row.env == certEnv { // the default depends on HOME, which differs at boot
			wanted = tls || c.IsSet(name)
		}
		if name == "docker-api" { // the default depends on the shell's variables, and on a socket that may be missing at boot
			wanted = wanted || c.String(name) != config.DefaultDocker
		}
		if !wanted || row.once || row.choice != "" || row.ignored != "" {
			continue
		}
		list, weak := &saved.Options, !inv.isGiven(c, name)
		if inv.file.has(name) {
			list, weak = &saved.File, true
		}
		for _, value := range flagValues(c, row.flag) {
			if row.path {
				value = absolute(value)
			}
			*list = append(*list, launch.SavedOption{Name: name, Value: value, Weak: weak})
		}
	}
	// Listeners that made way for another daemon's must do so again at boot, when this one may start first.
	for _, moved := range []launch.SavedOption{
		{Name: "http-addr", Value: cfg.Listeners.HTTP, Weak: true},
		{Name: "status-addr", Value: cfg.Listeners.Status, Weak: true},
	} {
		if moved.Value != c.String(moved.Name) {
			saved.Options = append(saved.Options, moved)
		}
	}
	if inv.file.inherited { // the service's own flags and variables are not the launch's
		saved.Options = inv.file.last.Options
	}
	return saved
}

// flagValues returns the values of a flag as text.
func flagValues(c *cli.Context, f cli.Flag) []string {
	if _, repeats := f.(*cli.StringSliceFlag); repeats {
		return c.StringSlice(f.Names()[0])
	}
	return []string{fmt.Sprint(c.Value(f.Names()[0]))}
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
	return err == nil && info.Mode().IsRegular() && filepath.IsAbs(path) && !fileutil.IsDescriptor(path)
}

// recallOptions applies the options of the launch that this one repeats, finds the unit, and chooses the configuration file.
func (inv *invocation) recallOptions(c *cli.Context) error {
	if err := inv.findLastLaunch(c); err != nil {
		return err
	}
	f, path := &inv.file, c.String(configFlag)
	chosen := choicesOf(func(row option) bool { return row.name() != "resume" && row.given(c) })
	if f.last != nil {
		inv.applySaved(c, f.last.Options)
	}
	unitFile := ""
	if f.inherited {
		unitFile = path
	} else if !c.Bool("foreground") && !c.Bool("no-restart") {
		if inv.unit = inv.FindUnit(c.Context); inv.unit != nil {
			unitFile = inv.unit.Config
		}
	}
	if f.last != nil && (f.inherited || !c.IsSet(configFlag)) {
		_ = c.Set(configFlag, "") // the flag exists
		inv.recallFile(c, unitFile, chosen)
	} else if unitFile != "" && (path == "" || absolute(path) == unitFile) {
		f.imply(unitFile, chosen)
	}
	return nil
}

// recallFile chooses the configuration file for a launch that repeats the last one. unitFile is "" outside the unit.
func (inv *invocation) recallFile(c *cli.Context, unitFile string, chosen []string) {
	f, last := &inv.file, inv.file.last
	switch {
	case last.Config != "" && !isRereadable(last.Config):
		inv.Warn("%s is gone: weave uses the options that it had", last.Config)
		inv.applySaved(c, last.File)
	case last.Implied, last.Config == unitFile:
		f.imply(cmp.Or(unitFile, last.Config), append(chosen, last.Chosen...))
	case last.Config != "":
		f.path, f.recalled = last.Config, c.Bool("resume")
		if unitFile != "" && hasSettings(unitFile, c) {
			inv.Warn("%s has no effect: the last launch has --config %s", unitFile, last.Config)
		}
	default: // the last launch did not read the unit's file, whose peers and passwords may be stale
		stale, err := loadSettings(c.Context, unitFile, c.Command.Flags)
		if f.inherited && err != nil && !errors.Is(err, fs.ErrNotExist) {
			inv.Warn("%v; weave continues the last launch without this file", err)
			return
		}
		f.imply(unitFile, append(chosen, choicesOf(func(row option) bool {
			return slices.ContainsFunc(stale, func(one setting) bool { return one.name == row.name() })
		})...))
	}
}

// imply makes a launch read the unit's file, unless path is "".
func (s *settings) imply(path string, chosen []string) {
	if path != "" {
		s.path, s.implied, s.chosen = path, true, slices.Compact(slices.Sorted(slices.Values(chosen)))
	}
}

// choicesOf returns the choices of the options that match.
func choicesOf(match func(option) bool) (choices []string) {
	for _, row := range launchOptions() {
		if row.choice != "" && match(row) {
			choices = append(choices, row.choice)
		}
	}
	return choices
}

// findLastLaunch finds the launch that this one repeats: with --resume, or in a service. A service repeats a launch that is marked or was
// made for the unit, and any other if its own file has no options.
func (inv *invocation) findLastLaunch(c *cli.Context) error {
	service, path := isService(c), c.String(configFlag)
	if !service && !c.Bool("resume") {
		return nil
	}
	marked := service && inv.Dirs.Marked() && c.NArg() == 0
	empty := service && path != "" && !hasSettings(path, c)
	last, err := inv.Dirs.LastLaunch()
	if last == nil && (marked || empty || c.Bool("resume")) {
		return err
	}
	if service && last != nil {
		implied := path != "" && last.Implied && c.NArg() == 0
		ownFile := path != "" && path == last.Config && !implied // then the file decides on peers and passwords, as without a launch
		inv.file.inherited, inv.file.continued = marked || implied || empty && !ownFile, implied || marked && !ownFile
	}
	if inv.file.continued {
		_ = c.Set("resume", "true") // the flag exists
	}
	if inv.file.inherited || c.Bool("resume") {
		inv.file.last = last
	}
	return nil
}

// hasSettings reports whether a configuration file exists and has more than comments.
func hasSettings(path string, c *cli.Context) bool {
	all, err := loadSettings(c.Context, path, c.Command.Flags)
	return len(all) > 0 || err != nil && !errors.Is(err, fs.ErrNotExist)
}

// applySaved sets the saved options that this launch does not override.
func (inv *invocation) applySaved(c *cli.Context, options []launch.SavedOption) {
	given := overridden(c)
	options = slices.DeleteFunc(slices.Clone(options), func(o launch.SavedOption) bool { return c.IsSet(o.Name) || o.Weak && given[o.Name] })
	for _, o := range options {
		if findFlag(c.Command.Flags, o.Name) == nil || c.Set(o.Name, o.Value) != nil {
			inv.Warn("%s=%s of the last launch is ignored: this release does not know it", dashed(o.Name), o.Value)
			continue
		}
		inv.file.used = append(inv.file.used, setting{name: o.Name, value: o.Value, saved: true, weak: o.Weak})
	}
}

// isGiven reports whether an option's value is the user's. A default that the last launch has saved does not count.
func (inv *invocation) isGiven(c *cli.Context, name string) bool {
	return c.IsSet(name) && !slices.ContainsFunc(inv.file.used, func(s setting) bool { return s.name == name && s.weak })
}
