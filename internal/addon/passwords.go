package addon

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"
)

// ReadPasswords reads a Secret's file with one password per line. A missing file means no passwords.
func ReadPasswords(file string) ([]string, error) {
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("the Secret with the password: %w", err)
	}
	var out []string
	for line := range strings.Lines(string(text)) {
		if line = strings.TrimSpace(line); line != "" {
			out = append(out, line)
		}
	}
	return out, nil
}

// followPasswords makes the daemon accept the file's passwords in addition to its current ones. It retires the old ones once the other
// nodes accept the new ones too. It waits before that, because a daemon that has just started has yet to connect to those nodes.
func (w *Watch) followPasswords(ctx context.Context) {
	var want []string
	var since time.Time
	sent, settled := false, true
	tick := time.NewTicker(w.Every)
	defer tick.Stop()
	for {
		switch now, err := ReadPasswords(w.Passwords); {
		case err != nil || slices.Equal(now, want):
		case len(now) == 0:
			want, settled = nil, true
			w.Log.Warn("the Secret has no password any more: the one before stays, as a network does not go back to clear text")
		default:
			want, since, sent, settled = now, time.Now(), false, false
		}
		if only := time.Since(since) > passwordsKept*w.Every; !settled && (only || !sent) {
			waiting, err := w.follow(ctx, want, only)
			sent = sent || err == nil
			settled = only && err == nil && waiting == ""
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// passwordsKept is the minimum number of polls for which a password is still accepted after its removal from the file.
const passwordsKept = 6

func (w *Watch) follow(ctx context.Context, want []string, only bool) (waiting string, err error) {
	call, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	waiting, err = w.Daemon.FollowPasswords(call, want, only)
	if err != nil && ctx.Err() == nil {
		w.Log.Warn("the password is not changed yet", "err", err)
	}
	return waiting, err
}
