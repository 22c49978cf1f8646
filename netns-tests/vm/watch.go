package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const (
	lookEvery = 200 * time.Millisecond
	tellEvery = 30 * time.Second // interval of progress lines while no test ends
)

// errDone is the reason for killing a guest that keeps running after its command has exited.
var errDone = errors.New("the guest has not turned itself off")

// watcher follows what a guest writes to the shared directory, and reports progress.
type watcher struct {
	out     io.Writer
	kernel  string
	share   string
	verbose bool          // copy all output
	silence time.Duration // how long the guest may write nothing
	off     time.Duration // how long it may run on after its command

	began, told time.Time
	doing       string // the test that runs
	partial     string // an incomplete line
}

// watch returns nil when ctx is done, or the reason why the guest must be killed.
func (w *watcher) watch(ctx context.Context) error {
	file, err := os.Open(filepath.Join(w.share, "output"))
	if err != nil {
		return err
	}
	defer file.Close()
	lines := bufio.NewReader(file)
	defer w.read(lines)
	w.began, w.doing = time.Now(), "its boot or command"
	w.tell("booting")
	heard := w.began
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-look.C:
		}
		if w.read(lines) {
			heard = time.Now()
		}
		code, _ := os.ReadFile(filepath.Join(w.share, "code"))
		switch quiet := time.Since(heard); {
		case len(code) > 0 && quiet > w.off:
			return errDone
		case quiet > w.silence:
			return fmt.Errorf("it has written nothing for %v, in %s; -silence allows more", w.silence, w.doing)
		case time.Since(w.told) > tellEvery:
			w.tell("still in " + w.doing)
		}
	}
}

// read processes new output lines and reports whether there was any output.
func (w *watcher) read(lines *bufio.Reader) (heard bool) {
	for {
		text, err := lines.ReadString('\n')
		heard, w.partial = heard || text != "", w.partial+text
		if err != nil {
			return heard
		}
		line := strings.TrimSpace(strings.TrimPrefix(w.partial, "\x16")) // -test.v=test2json marks its lines
		if name, ok := strings.CutPrefix(line, "=== RUN"); ok {
			w.doing = strings.TrimSpace(name)
		}
		if w.verbose {
			fmt.Fprint(w.out, strings.TrimPrefix(w.partial, "\x16"))
		} else if result, ok := strings.CutPrefix(line, "--- "); ok {
			w.tell(result)
		}
		w.partial = ""
	}
}

func (w *watcher) tell(text string) {
	w.told = time.Now()
	fmt.Fprintf(w.out, "vm: %s: %v: %s\n", w.kernel, w.told.Sub(w.began).Round(time.Second), text)
}
