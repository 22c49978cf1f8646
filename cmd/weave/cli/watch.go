package cli

import (
	"context"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/tool/top"
	"weave.example/weave/internal/util/wait"
)

const reconnectInterval = 500 * time.Millisecond

// A delivery holds a value from the daemon, or an error.
type delivery[T any] struct {
	value T
	err   error
}

// subscribe runs follow in a goroutine, and again whenever it fails, until stop is called. The channel gets each value and each failure.
func subscribe[T any](ctx context.Context, follow func(context.Context, func(T)) error) (_ <-chan delivery[T], stop func()) {
	updates := make(chan delivery[T])
	return updates, wait.Alongside(ctx, func(ctx context.Context) {
		send := func(u delivery[T]) {
			select {
			case updates <- u:
			case <-ctx.Done():
			}
		}
		wait.Until(ctx, reconnectInterval, func() bool {
			if err := follow(ctx, func(value T) { send(delivery[T]{value: value}) }); ctx.Err() == nil {
				send(delivery[T]{err: err})
			}
			return ctx.Err() != nil
		})
	})
}

// outage returns one line that says why the daemon does not answer.
func (inv *invocation) outage(err error) string {
	_, text := inv.outcome(err)
	line, _, _ := strings.Cut(text, "\n")
	return line
}

// watchStatus shows the output of a query until a signal arrives. It fails if the first answer does, and waits out later failures.
func (inv *invocation) watchStatus(ctx context.Context, s statusQuery) error {
	ctx, cancel := wait.Interruptible(ctx)
	defer cancel()
	updates, stop := subscribe(ctx, s.follow)
	defer stop()
	var u delivery[string]
	select {
	case <-ctx.Done():
		return nil
	case u = <-updates:
	}
	if u.err != nil {
		return u.err
	}
	if inv.canRedraw() {
		return inv.redrawChanges(ctx, u, updates)
	}
	return inv.printChanges(ctx, u, updates, s.Form != api.FormJSON)
}

// printChanges prints u and each update that differs from the one before. With stamped set, a line with the time precedes each.
func (inv *invocation) printChanges(ctx context.Context, u delivery[string], updates <-chan delivery[string], stamped bool) error {
	var last *string
	for warned := false; ; {
		switch {
		case u.err != nil && !warned:
			inv.Warn("%s", inv.outage(u.err))
		case u.err == nil && (last == nil || *last != u.value):
			text := u.value
			if stamped {
				text = "--- " + time.Now().Format(time.RFC3339) + "\n" + text
			}
			if err := inv.Print(text, nil); err != nil {
				return err
			}
			last = new(u.value)
		}
		warned = u.err != nil
		select {
		case <-ctx.Done():
			return nil
		case u = <-updates:
		}
	}
}

// redrawChanges keeps the latest update on the terminal. The last one stays there when the command ends.
func (inv *invocation) redrawChanges(ctx context.Context, u delivery[string], updates <-chan delivery[string]) error {
	resized := make(chan os.Signal, 1)
	signal.Notify(resized, syscall.SIGWINCH, syscall.SIGCONT)
	defer signal.Stop(resized)
	for drawn := ""; ; {
		text := u.value
		if u.err != nil {
			text = inv.outage(u.err)
		}
		width, height := terminalSize(inv.Stdout)
		frame := cursorHome
		for _, line := range top.Page(text, width, height-1) { // the cursor needs the last line
			frame += eraseLine + line + "\r\n"
		}
		if frame != drawn {
			if _, err := io.WriteString(inv.Stdout, frame+eraseBelow); err != nil {
				return err
			}
			drawn = frame
		}
		select {
		case <-ctx.Done():
			_, _ = io.WriteString(inv.Stdout, "\r"+eraseLine) // the echo of Ctrl-C
			return nil
		case <-resized:
			drawn = ""
		case u = <-updates:
		}
	}
}
