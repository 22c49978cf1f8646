package lab

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// crashLines is how many lines of a report Crashes returns: enough for both stacks of a race.
const crashLines = 40

// beginsCrash reports whether a line is the first of a report. A refused Join counts on every version of Docker, because Docker 29 forgets
// the container's network after it. scripts/systemd-hosts.sh has the same marks. A regular expression would take minutes for large logs.
func beginsCrash(line string) bool {
	_, refused, _ := strings.Cut(line, "refused a request of dockerd")
	labelled := strings.Contains(refused, "as its labels ask") // such a container must not start at any price
	return strings.Contains(refused, "NetworkDriver.Join") && !labelled ||
		slices.ContainsFunc([]string{"DATA RACE", "panic:", "fatal error:"}, func(mark string) bool { return strings.Contains(line, mark) })
}

// Crashes returns the beginning of each report of a data race, a panic, a fatal error or a refused Join in a Go program's output.
func Crashes(output string) []string {
	var reports []string
	lines := strings.Split(output, "\n")
	for i := 0; i < len(lines); i++ {
		if beginsCrash(lines[i]) {
			reports = append(reports, strings.Join(lines[i:min(i+crashLines, len(lines))], "\n"))
			i += crashLines - 1
		}
	}
	return reports
}

// A crashWatch finds the crashes of a lab's programs, which a supervisor would otherwise hide. It keeps the daemons' logs open, because
// `weave reset` and tests delete them.
type crashWatch struct {
	mu       sync.Mutex
	dirs     []string // patterns of state directories
	logs     map[*os.File]os.FileInfo
	commands []string // the crashes that commands have printed
}

// homeState is the pattern of the default state directories in a user's home.
const homeState = ".local/state/weave*"

// Watch makes Close also report the crashes in the file weave.log of a further directory.
func (l *Lab) Watch(dir string) { l.watch.add(dir) }

// add names state directories by patterns.
func (w *crashWatch) add(dirs ...string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, dir := range dirs {
		if !slices.Contains(w.dirs, dir) {
			w.dirs = append(w.dirs, dir)
		}
	}
}

// look opens the logs that are new.
func (w *crashWatch) look() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, dir := range w.dirs {
		paths, _ := filepath.Glob(filepath.Join(dir, "weave.log*"))
		for _, path := range paths {
			w.open(path)
		}
	}
}

func (w *crashWatch) open(path string) {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() {
		return
	}
	for _, known := range w.logs {
		if os.SameFile(known, info) {
			return
		}
	}
	if f, err := os.Open(path); err == nil {
		w.logs[f] = info
	}
}

// around runs a command. It notes the logs that the command may delete or create, and a crash of the command itself.
func (w *crashWatch) around(command func() Result) Result {
	w.look()
	r := command()
	w.look()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, report := range Crashes(r.Stderr) {
		w.commands = append(w.commands, fmt.Sprintf("%q: %s", r.Args, report))
	}
	return r
}

// close returns all crashes, each with its place.
func (w *crashWatch) close() (errs []error) {
	w.look()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, report := range w.commands {
		errs = append(errs, fmt.Errorf("the command %s", report))
	}
	for f := range w.logs {
		text, _ := io.ReadAll(f)
		for _, report := range Crashes(string(text)) {
			errs = append(errs, fmt.Errorf("%s: %s", f.Name(), report))
		}
		_ = f.Close()
	}
	clear(w.logs)
	w.dirs, w.commands = nil, nil
	return errs
}
