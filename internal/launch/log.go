package launch

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"runtime/debug"
	"slices"
	"syscall"
	"time"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/internal/view/console"
)

var logLevels = map[string]slog.Level{"debug": slog.LevelDebug, "info": slog.LevelInfo, "warning": slog.LevelWarn, "error": slog.LevelError}

// CheckLevel returns an error unless text is a value of --log-level.
func CheckLevel(text string) error {
	if _, known := logLevels[text]; !known {
		return fmt.Errorf("invalid --log-level %q, should be debug, info, warning or error", text)
	}
	return nil
}

// NewLogger returns a logger for a level that has passed CheckLevel.
func NewLogger(w io.Writer, level string) *slog.Logger {
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: logLevels[level]}))
}

const (
	logLimit = 10 << 20         // bytes after which weave.log becomes weave.log.1
	logQueue = 1024             // records that may wait for the disk; further ones are dropped
	logGrace = 2 * time.Second  // for Close to write the waiting records
	logRetry = 10 * time.Second // between attempts to open the log after a disk error
)

// SideLog returns a logger that appends to the daemon's log from another process.
func (d Dirs) SideLog(level string) *slog.Logger { return NewLogger(appender(d.logPath()), level) }

// A logFile is a log of bounded size. When it is full, it replaces the previous file and a new one begins. Writes never block or fail,
// because the daemon must forward frames even if the disk hangs.
type logFile struct {
	path    string
	limit   int64
	capture bool // also redirect the process's stderr here, for the Go runtime's crash reports

	records chan []byte
	ended   chan struct{}

	// Owned by the goroutine in run:
	file   *os.File // nil after a disk error
	size   int64
	opened time.Time // time of the last attempt to open the file
}

func openLog(path string, limit int64, capture bool) (*logFile, error) {
	l := &logFile{path: path, limit: limit, capture: capture, records: make(chan []byte, logQueue), ended: make(chan struct{})}
	if err := l.open(); err != nil && !isTransientDiskError(err) {
		return nil, err
	}
	go l.run()
	return l, nil
}

// isTransientDiskError reports whether err may go away by itself, unlike a wrong path or permission.
func isTransientDiskError(err error) bool {
	transient := []error{syscall.ENOSPC, syscall.EDQUOT, syscall.EROFS, syscall.EIO}
	return slices.ContainsFunc(transient, func(e error) bool { return errors.Is(err, e) })
}

func (l *logFile) open() error {
	l.opened = time.Now()
	f, err := os.OpenFile(l.path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	if l.capture {
		if err := unix.Dup3(int(f.Fd()), unix.Stderr, 0); err != nil {
			f.Close()
			return err
		}
	} else {
		_ = debug.SetCrashOutput(f, debug.CrashOptions{}) // stderr gets the report in any case
	}
	l.file, l.size = f, fileSize(l.path)
	return nil
}

// Write queues one record.
func (l *logFile) Write(p []byte) (int, error) {
	select {
	case l.records <- bytes.Clone(p):
	default: // the queue is full: drop the record
	}
	return len(p), nil
}

// run writes the queued records until the log is closed.
func (l *logFile) run() {
	defer close(l.ended)
	for p := range l.records {
		if p == nil {
			break
		}
		if l.file == nil && (time.Since(l.opened) < logRetry || l.open() != nil) {
			continue
		}
		if l.size > 0 && l.size+int64(len(p)) > l.limit {
			l.rotate()
		}
		n, _ := l.file.Write(p) // a full disk may have space again later
		l.size += int64(n)
	}
	l.file.Close() // safe on a nil file
}

// rotate starts a new file. If that fails, it keeps the old one: an oversized log is better than none.
func (l *logFile) rotate() {
	old := l.file
	if os.Rename(l.path, l.path+".1") == nil && l.open() == nil {
		old.Close()
	}
}

// Close writes the queued records and closes the file. It waits at most logGrace.
func (l *logFile) Close() error {
	grace := time.NewTimer(logGrace)
	defer grace.Stop()
	select {
	case l.records <- nil:
	case <-grace.C:
		return nil
	}
	select {
	case <-l.ended:
	case <-grace.C:
	}
	return nil
}

const (
	followedLines = 10 // lines that -f starts with, like tail(1)
	followEvery   = 200 * time.Millisecond
)

// PrintLog prints the last lines of the daemon's log, or all if lines is negative. With follow it prints new lines until ctx ends.
func (h *Host) PrintLog(ctx context.Context, lines int, follow bool) error {
	path := h.Dirs.logPath()
	file, err := os.Open(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return console.Exit(console.CodeFailed, h.noLog(ctx))
	case err != nil:
		return err
	}
	defer func() { file.Close() }()
	if h.foreground(ctx) && !h.Dirs.serviceLogs() {
		h.Warn("this log is of an earlier run: weave runs in the foreground and logs to its standard error")
	}
	if lines < 0 && follow {
		lines = followedLines
	}
	text, err := readLog(file, path+".1")
	text = fileutil.LastLines(text, lines)
	if !follow {
		return h.Print(string(text), err)
	}
	var whole wholeRunes
	if err := h.Print(whole.next(text), err); err != nil {
		return err
	}
	for wait.Sleep(ctx, followEvery) {
		next, err := os.Open(path) // a different file after a rotation
		if err == nil && sameFile(next, file) {
			next.Close()
			next = nil
		}
		text, err := io.ReadAll(file)
		if err := h.Print(whole.next(text), err); err != nil {
			return err
		}
		if next != nil {
			file.Close()
			file = next
		}
	}
	return nil
}

// wholeRunes holds back the beginning of a character until its end arrives. Print would show the halves as invalid bytes.
type wholeRunes struct{ held []byte }

// next returns the complete characters, after text has arrived.
func (w *wholeRunes) next(text []byte) string {
	text = append(w.held, text...)
	end := max(0, len(text)-utf8.UTFMax)
	for end < len(text) && utf8.FullRune(text[end:]) {
		end++
	}
	w.held = bytes.Clone(text[end:])
	return string(text[:end])
}

// noLog explains why the log file is missing, and where it would be.
func (h *Host) noLog(ctx context.Context) string {
	text := "there is no log at " + h.Dirs.logPath()
	if h.foreground(ctx) {
		return text + ": weave runs in the foreground and logs to its standard error"
	}
	if h.Running(ctx) {
		return text
	}
	return text + "\n" + h.Absence()
}

// serviceLogs reports whether a service writes the log file too: it is the unit, or continues a launch.
func (d Dirs) serviceLogs() bool { return d.unitRuns() || d.Marked() }

// foreground reports whether a daemon runs without a supervisor. Only one process holds a lock then.
func (h *Host) foreground(ctx context.Context) bool {
	holders, err := h.Dirs.Holders()
	return err == nil && len(holders) == 1 && h.Running(ctx)
}

// readLog returns the contents of the rotated log at older, followed by those of file.
func readLog(file *os.File, older string) ([]byte, error) {
	var before []byte
	if old, err := os.Open(older); err == nil {
		defer old.Close()
		if !sameFile(old, file) { // file may have been rotated since it was opened
			if before, err = io.ReadAll(old); err != nil {
				return nil, err
			}
		}
	}
	text, err := io.ReadAll(file)
	return append(before, text...), err
}

func sameFile(a, b *os.File) bool {
	x, errX := a.Stat()
	y, errY := b.Stat()
	return errX == nil && errY == nil && os.SameFile(x, y)
}

// An appender opens the log file for each record, because the daemon owns the file and may have rotated it.
type appender string

func (a appender) Write(p []byte) (int, error) {
	f, err := os.OpenFile(string(a), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	return f.Write(p)
}

func fileSize(path string) int64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return info.Size()
}

// tail returns the last lines of a log that were written after offset start.
func tail(path string, start int64) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	size := fileSize(path)
	if start > size { // the log was rotated meanwhile
		start = 0
	}
	text, err := io.ReadAll(io.NewSectionReader(f, max(start, size-logTail), logTail))
	if err != nil {
		return ""
	}
	return string(fileutil.LastLines(text, logTailLines))
}
