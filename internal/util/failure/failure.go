package failure

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// The pause before an attempt of Try doubles from firstPause to longestPause.
const (
	firstPause   = time.Second
	longestPause = 30 * time.Second
)

// A Board holds the failures that last.
type Board struct {
	outer *Board // of the logger that it was made from, or nil

	mu       sync.Mutex
	failures map[string]*failure // by name
	closed   bool
	attempts sync.WaitGroup
}

// A failure is an entry of a Board. Each Note or Try replaces it, which ends its attempts.
type failure struct {
	subject []slog.Attr
	text    string // for the status
	cancel  func() // ends the attempts
}

// NewBoard returns a Board, and the logger that reports to it and writes to log.
func NewBoard(log *slog.Logger) (*Board, *slog.Logger) {
	b := &Board{failures: map[string]*failure{}}
	inner := log.Handler()
	if h, ok := inner.(handler); ok {
		b.outer = h.board
		inner = h.Handler
	}
	return b, slog.New(handler{Handler: inner, board: b})
}

// handler carries a Board to derived loggers.
type handler struct {
	slog.Handler
	board *Board
	attrs []slog.Attr
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(attrs), h.board, slices.Concat(h.attrs, attrs)}
}

func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.Handler.WithGroup(name), h.board, h.attrs}
}

// Texts describes the failures, and those of the Board whose logger this one was made from.
func (b *Board) Texts() (texts []string) {
	if b.outer != nil {
		texts = b.outer.Texts()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(b.failures)) {
		texts = append(texts, b.failures[name].text)
	}
	return slices.Compact(texts)
}

// Close ends the attempts, and waits for those that are under way. It may be called again.
func (b *Board) Close() {
	b.mu.Lock()
	b.closed = true
	for _, f := range b.failures {
		f.cancel()
	}
	b.mu.Unlock()
	b.attempts.Wait()
}

// Note records the result of something that the caller repeats by itself. text says what fails, and what follows. args are attributes as
// for a logger, and name the subject: they must be the same in the Note that ends the failure.
func Note(log *slog.Logger, err error, text string, args ...any) {
	report{log, text, args}.set(err, nil)
}

// Try calls do and returns its result, which it records as Note does. After a failure it calls do again from another goroutine, until that
// succeeds or a later Note or Try takes its place. The failure also ends with ctx. do must read the wanted state anew each time, because a
// call may overlap with that of a later Try.
func Try(ctx context.Context, log *slog.Logger, do func() error, text string, args ...any) error {
	err := do()
	Retry(ctx, log, err, do, text, args...)
	return err
}

// Retry is like Try after a first attempt whose result was err.
func Retry(ctx context.Context, log *slog.Logger, err error, do func() error, text string, args ...any) {
	if ctx.Err() != nil {
		return
	}
	r := report{log, text, args}
	r.set(err, func(b *Board, f *failure) {
		attempts, cancel := context.WithCancel(ctx)
		f.cancel = cancel
		b.attempts.Go(func() { r.repeat(attempts, b, f, do) })
	})
}

// Drop ends the failures that have all of these attributes, because their subject is gone. Without args it ends those that have all of
// the logger's.
func Drop(log *slog.Logger, args ...any) {
	h, ok := log.Handler().(handler)
	if !ok {
		return
	}
	wanted := attributes(args)
	if len(args) == 0 {
		wanted = h.attrs
	}
	h.board.mu.Lock()
	defer h.board.mu.Unlock()
	for name, f := range h.board.failures {
		lacks := func(a slog.Attr) bool {
			return !slices.ContainsFunc(f.subject, func(has slog.Attr) bool { return has.String() == a.String() })
		}
		if !slices.ContainsFunc(wanted, lacks) {
			f.cancel()
			delete(h.board.failures, name)
		}
	}
}

// A report holds the arguments that name a failure.
type report struct {
	log  *slog.Logger
	text string
	args []any
}

// set begins, replaces or ends the failure. It calls retry with the Board's lock held, if the failure lasts.
func (r report) set(err error, retry func(*Board, *failure)) {
	h, ok := r.log.Handler().(handler)
	if !ok {
		r.logChange(false, err)
		return
	}
	b := h.board
	b.mu.Lock()
	defer b.mu.Unlock()
	if err == nil && len(b.failures) == 0 {
		return
	}
	subject := slices.Concat(h.attrs, attributes(r.args))
	name := r.name(subject)
	old, failed := b.failures[name]
	if failed {
		old.cancel()
		delete(b.failures, name)
	}
	r.logChange(failed, err)
	if err == nil {
		return
	}
	f := &failure{subject: subject, text: r.describe(subject, err), cancel: func() {}}
	b.failures[name] = f
	if retry != nil && !b.closed {
		retry(b, f)
	}
}

// repeat calls do until it succeeds or ctx ends. It then ends the failure, unless another has taken its place.
func (r report) repeat(ctx context.Context, b *Board, f *failure, do func() error) {
	defer f.cancel()
	name := r.name(f.subject)
	for pause := firstPause; ; pause = min(2*pause, longestPause) {
		var err error
		select {
		case <-ctx.Done():
		case <-time.After(pause):
			err = do()
		}
		b.mu.Lock()
		goesOn := err != nil && ctx.Err() == nil
		switch {
		case b.failures[name] != f:
		case goesOn:
			f.text = r.describe(f.subject, err)
		default:
			delete(b.failures, name)
			r.logChange(ctx.Err() == nil, nil)
		}
		b.mu.Unlock()
		if !goesOn {
			return
		}
	}
}

func (r report) name(subject []slog.Attr) string { return fmt.Sprint(r.text, subject) }

// logChange logs the beginning or the end of the failure. failed says whether it lasted until now.
func (r report) logChange(failed bool, err error) {
	switch {
	case err != nil && !failed:
		r.log.Warn(r.text, append(slices.Clip(r.args), "err", err)...)
	case err == nil && failed:
		r.log.Info("a failure has ended", append([]any{"was", r.text}, r.args...)...)
	}
}

// describe returns one line with the text, the subject and the cause. It leaves out the attribute that names the daemon's part.
func (r report) describe(subject []slog.Attr, err error) string {
	var words []string
	for _, a := range subject {
		if a.Key != "part" {
			words = append(words, a.Key+" "+a.Value.String())
		}
	}
	text := r.text
	if len(words) > 0 {
		text += " (" + strings.Join(words, ", ") + ")"
	}
	return text + ": " + strings.ReplaceAll(err.Error(), "\n", "; ")
}

func attributes(args []any) []slog.Attr { return slog.Group("", args...).Value.Group() }
