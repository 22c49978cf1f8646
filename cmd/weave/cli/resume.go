package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/node/config"
)

// givenOptions returns what a launch saves.
func (inv *invocation) givenOptions(c *cli.Context, cfg config.Config) (saved launch.Saved) {
	if path := absolute(inv.file.path); isRereadable(path) {
		saved.Config = path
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
		list, weak := &saved.Options, !c.IsSet(name) || slices.ContainsFunc(inv.file.used, func(s setting) bool { return s.name == name && s.weak })
		if inv.file.has(name) {
			list, weak = &saved.File, true
		}
		for _, value := range values {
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
	return saved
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
		inv.AdoptLaunch()
	}
	path := c.String(configFlag)
	marked := service && inv.Dirs.Marked() && c.NArg() == 0
	empty := service && path != "" && !hasSettings(path, c)
	if !marked && !empty && !c.Bool("resume") {
		return nil
	}
	last, err := inv.Dirs.LastLaunch()
	if last == nil {
		return err
	}
	ownFile := path != "" && path == last.Config // then the file decides on peers and passwords, as without a launch
	inv.file.inherited, inv.file.continued = marked || empty && !ownFile, marked && !ownFile
	if inv.file.continued {
		if path != "" && !empty {
			inv.Warn("%s has no effect while the service continues 'weave launch'. To use it: weave stop; then start the service", path)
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
				inv.Warn("%s is gone: weave uses the options that it had", path)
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
