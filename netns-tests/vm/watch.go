package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"
)

const lookEvery = 200 * time.Millisecond

// errDone is the reason for killing a guest that keeps running after its command has exited.
var errDone = errors.New("the guest has not turned itself off")

// watcher copies what a guest's command writes to the shared directory.
type watcher struct {
	out     io.Writer
	share   string
	silence time.Duration // how long the guest may write nothing
	off     time.Duration // how long it may run on after its command
}

// watch returns nil when ctx is done, or the reason why the guest must be killed.
func (w *watcher) watch(ctx context.Context) error {
	file, err := os.Open(filepath.Join(w.share, "output"))
	if err != nil {
		return err
	}
	defer file.Close()
	heard := time.Now()
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	for {
		select {
		case <-ctx.Done():
			_, err := io.Copy(w.out, file)
			return err
		case <-look.C:
		}
		n, err := io.Copy(w.out, file)
		if err != nil {
			return err
		}
		if n > 0 {
			heard = time.Now()
		}
		code, _ := os.ReadFile(filepath.Join(w.share, "code"))
		switch quiet := time.Since(heard); {
		case len(code) > 0 && quiet > w.off:
			return errDone
		case quiet > w.silence:
			return fmt.Errorf("it has written nothing for %v; -silence allows more", w.silence)
		}
	}
}
