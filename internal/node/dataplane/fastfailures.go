package dataplane

import (
	"log/slog"
	"net/netip"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/util/failure"
)

// repeatInterval is how often the changes that the kernel has refused are repeated.
const repeatInterval = 5 * time.Second

// The changes of the kernel path, by the text of their failure.
const (
	textAllow     = "cannot update the addresses that may use the kernel path; new peers stay off it"
	textHeartbeat = "cannot update the kernel path's probes; the peer may stay off it"
	textFlood     = "cannot update the kernel path's flood list; broadcasts may pass through user space, or arrive twice"
	textShare     = "cannot update the flood lists of separate networks; their broadcasts may miss the peer"
	textForget    = "cannot remove a peer's entries from the kernel path; frames to its containers may be lost"
	textBroadcast = "cannot switch the kernel path's flooding; broadcasts may be lost, or arrive twice"
)

// fastChange names a change of the kernel path. A later one with the same name takes its place.
type fastChange struct {
	text string
	at   netip.Addr // invalid if it concerns all peers
}

// fastFailures holds the changes that have failed. The worker repeats them, so that they stay in order with all others.
type fastFailures struct {
	changes map[fastChange]func() error
	any     atomic.Bool // changes is not empty
	asked   time.Time   // when the session loop last asked for a repetition
}

// record notes the result of a change. After an error, repeat calls again.
func (s *fastFailures) record(log *slog.Logger, c fastChange, err error, again func() error) {
	if err == nil && s.changes[c] == nil {
		return
	}
	if s.changes == nil {
		s.changes = map[fastChange]func() error{}
	}
	if err == nil {
		delete(s.changes, c)
	} else {
		s.changes[c] = again
	}
	s.any.Store(len(s.changes) > 0)
	var subject []any
	if c.at.IsValid() {
		subject = []any{"at", c.at}
	}
	failure.Note(log, err, c.text, subject...)
}

// repeat makes the changes again.
func (s *fastFailures) repeat(log *slog.Logger) {
	for c, again := range s.changes {
		s.record(log, c, again(), again)
	}
}

// try makes a change, which is repeated if it fails.
func (f *Fastdp) try(c fastChange, do func() error) { f.failures.record(f.Log, c, do(), do) }

// repeatFailed has the worker repeat the failed changes, if that is due.
func (f *Fastdp) repeatFailed(l *SessionLoop, now time.Time) {
	if f.failures.any.Load() && now.Sub(f.failures.asked) >= repeatInterval {
		f.failures.asked = now
		f.enqueue(l, fastJob{repeat: true})
	}
}
