package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A home is a user's default state directory. Machines may share it, as on a cluster, so each claims a directory at its first launch: the
// first one the home itself, the others one beside it.
//
//	~/.local/state/weave/machine         host1
//	~/.local/state/weave@host2/machine   host2
type home string

const (
	claimFile = "machine" // describes the machine that a state directory belongs to; a reset keeps it
	maxLabel  = 24        // bytes of a host name in a directory's name; the path of a socket has at most 107
)

// homeOf returns the home that a state directory was claimed in, or "" if it has no claim.
func homeOf(state string) home {
	if !claimed(state) {
		return ""
	}
	name, _, _ := strings.Cut(filepath.Base(state), "@")
	return home(filepath.Join(filepath.Dir(state), name))
}

func claimed(dir string) bool { return exists(filepath.Join(dir, claimFile)) }

func claimOf(dir string) machine { return parseMachine(textOf(filepath.Join(dir, claimFile))) }

// all returns the home and the claimed directories beside it.
func (h home) all() []string {
	all, parent := []string{string(h)}, filepath.Dir(string(h))
	entries, _ := os.ReadDir(parent) // it may not exist yet
	for _, e := range entries {
		if dir := filepath.Join(parent, e.Name()); strings.HasPrefix(dir, string(h)+"@") && claimed(dir) {
			all = append(all, dir)
		}
	}
	return all
}

// find returns the state directory of the machine m, or the one that it would claim. ranHere judges state that has no claim.
func (h home) find(m machine, ranHere func(dir string) bool) string {
	// Decide this first. If a concurrent launch of this machine claims the home later, the search below or claim notices.
	free := !claimed(string(h))
	all, named := h.all(), ""
	for _, dir := range all {
		switch c := claimOf(dir); {
		case m.hasCard(c.macs):
			return dir
		case named == "" && c.name != "" && c.name == m.name:
			named = dir
		}
	}
	if named != "" {
		return named
	}
	if free && (!dirs{state: string(h)}.launched() || ranHere(string(h))) {
		return string(h)
	}
	label, _, _ := strings.Cut(strings.ReplaceAll(m.name, "/", "-"), ".")
	first := fmt.Sprintf("%s@%.*s", h, maxLabel, label)
	dir := first
	for n := 2; slices.Contains(all, dir); n++ {
		dir = fmt.Sprint(first, "-", n)
	}
	return dir
}

// claim is like find, but also records that the directory is m's, and reports whether it was not before. Of several machines that claim
// one directory at once, one gets it.
func (h home) claim(m machine, ranHere func(dir string) bool) (dir string, isNew bool) {
	for lost := ""; ; lost = dir {
		dir = h.find(m, ranHere)
		path := filepath.Join(dir, claimFile)
		// Failures do not end the launch: the daemon runs on a full or read-only disk, and reports other faults of its directory.
		if c := claimOf(dir); m.hasCard(c.macs) || c.name == m.name {
			_ = replaceFile(path, m.String(), 0o600) // follow a change of the name or the cards
			return dir, false
		}
		err := cmp.Or(os.MkdirAll(string(h), 0o700), os.MkdirAll(dir, 0o700)) // Podman's hook does nothing unless the home exists
		if err == nil {
			err = createFile(path, m.String(), 0o600)
		}
		if !errors.Is(err, fs.ErrExist) || dir == lost {
			return dir, err == nil
		}
	}
}

// claimState makes the state directory this machine's, unless the user has chosen it. It tells the user of a new directory beside the home.
func (inv *invocation) claimState() (err error) {
	h := inv.dirs.home
	if h == "" || os.Getenv("WEAVE_STATE_DIR") != "" {
		return nil
	}
	m, _ := thisMachine()
	if dir, isNew := h.claim(m, ranHere); isNew && dir != string(h) {
		inv.say(fmt.Sprintf("this machine keeps its state in %s, as %s belongs to %s", dir, h, machineName(string(h))))
	}
	inv.dirs, err = findDirs()
	return err
}

// machineName returns the name of the machine that a state directory belongs to, for messages.
func machineName(dir string) string { return cmp.Or(claimOf(dir).name, "another machine") }

// others returns the state directories of the other machines that share the home and have state.
func (d dirs) others() []string {
	if d.home == "" {
		return nil
	}
	return slices.DeleteFunc(d.home.all(), func(dir string) bool { return dir == d.state || !dirs{state: dir}.launched() })
}

// moved returns d with another state directory. A run directory inside the state directory moves along.
func (d dirs) moved(state string) dirs {
	inside := d.run == d.ownRun()
	if d.state = state; inside {
		d.run = d.ownRun()
	}
	return d
}

// forAllMachines returns the directories as files in a shared home name them. onThisMachine is its inverse.
func (d dirs) forAllMachines() dirs { return d.moved(cmp.Or(string(d.home), d.state)) }

// onThisMachine returns this machine's directories for those that a file in a shared home names.
func (d dirs) onThisMachine() dirs {
	h := home(d.state)
	if !claimed(d.state) && len(h.all()) == 1 {
		return d
	}
	m, _ := thisMachine()
	mine := d.moved(h.find(m, ranHere))
	if !mine.launched() && heldNote(d.lockPath()) == d.state {
		return d // the host name has changed since the launch, and Podman's network namespace hides the cards
	}
	mine.run = mine.daemonRun(false)
	return mine
}
