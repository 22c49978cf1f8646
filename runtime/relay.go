package runtime

import (
	"context"
	"errors"
	"io"
)

// maxBacklog is how many events may wait for a slow receiver. Each takes about a hundred bytes.
const maxBacklog = 1 << 16

var (
	errSlow  = errors.New("too many events wait for their receiver")
	errEnded = errors.New("the engine ended the stream of events")
)

// Stream is an engine's stream of raw events. After the last message has been received, Ended delivers one error or is closed.
type Stream[T any] struct {
	Version  string // of the engine
	Messages <-chan T
	Ended    <-chan error
}

// Relay implements the common part of Engine.Watch. It sends Watching and then the messages as translated by event. It returns when ctx
// ends, or when the stream has ended and all events have been delivered.
//
// Engines drop events that are not read soon, so Relay always reads and buffers. It fails if more than maxBacklog events wait; a receiver
// that far behind should list the containers again.
func Relay[T any](ctx context.Context, s Stream[T], event func(T) (Event, bool), out chan<- Event) error {
	waiting := []Event{{Change: Watching, ID: s.Version}}
	messages, ended := s.Messages, s.Ended
	var end error
	for end == nil || len(waiting) > 0 {
		var ready chan<- Event
		var next Event
		if len(waiting) > 0 {
			ready, next = out, waiting[0]
		}
		select {
		case ready <- next:
			waiting = waiting[1:]
		case m := <-messages:
			if e, matters := event(m); matters {
				waiting = append(waiting, e)
			}
			if len(waiting) > maxBacklog {
				return errSlow
			}
		case end = <-ended:
			messages, ended = nil, nil
			if end == nil || errors.Is(end, io.EOF) {
				end = errEnded
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return end
}
