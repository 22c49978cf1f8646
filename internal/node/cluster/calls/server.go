package calls

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"weave.example/weave/internal/util/queue"
	"weave.example/weave/peer"
)

// run calls a method's handler. It turns a panic into an error, because another host's request must not take the switch down.
func (c *Calls) run(ctx context.Context, from peer.Name, method string, request []byte, w io.Writer) (err error) {
	self := c.mesh.View().Self.Name
	defer func() {
		if p := recover(); p != nil {
			err = c.about(self, fmt.Errorf("had an internal error in %s: %v", method, p))
		}
	}()
	switch h := c.handlers[method]; {
	case h != nil:
		return h(ctx, from, request, w)
	case method == "":
		return c.about(self, errors.New("has restarted, or waited too long for this host"))
	}
	return c.about(self, fmt.Errorf("does not know the request %s; upgrade weave there", method))
}

// serve runs the handler of another host's call and answers its Reads, until the caller closes the call or goes silent.
func (c *Calls) serve(ctx context.Context, id callID, first *Read, packets <-chan *Packet) {
	var handler sync.WaitGroup
	defer handler.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	out := &outbox{done: ctx.Done(), offset: first.GetOffset(), grown: make(chan struct{}, 1), shrunk: make(chan struct{}, 1)}
	handler.Go(func() { out.end(c.run(ctx, id.host, first.GetMethod(), first.GetRequest(), out)) })

	var pending *Read // not answered yet
	timer := time.NewTimer(maxHold)
	defer timer.Stop()
	for {
		due := false
		select {
		case <-ctx.Done():
			return
		case p := <-packets:
			if p.GetClose() {
				return
			}
			if read := p.GetRead(); read != nil && out.acknowledge(read.GetOffset()) {
				pending = read
				timer.Reset(holdOf(read))
			}
		case <-out.grown:
		case <-timer.C:
			if due = true; pending == nil {
				return
			}
		}
		if pending == nil {
			continue
		}
		if d := out.next(min(int(pending.GetLimit()), maxChunk)); due || d.End || len(d.Bytes) > 0 {
			if c.send(ctx, id.host, &Packet{Call: id.number, Kind: &Packet_Data{d}}) != nil {
				return
			}
			// The caller may have missed this answer, and then waits for its whole hold before it asks again.
			timer.Reset(attempts * (holdOf(pending) + roundTrip))
			pending = nil
		}
	}
}

func holdOf(r *Read) time.Duration {
	return min(time.Duration(r.GetHoldMs())*time.Millisecond, maxHold)
}

// outbox holds the bytes of a reply that the caller has not acknowledged.
type outbox struct {
	done          <-chan struct{}
	grown, shrunk chan struct{}

	mu     sync.Mutex
	offset uint64 // of bytes in the reply
	bytes  []byte
	ended  bool
	err    error
}

// Write appends p. It blocks while the outbox is full.
func (o *outbox) Write(p []byte) (int, error) {
	for !o.add(p) {
		select {
		case <-o.shrunk:
		case <-o.done:
			return 0, io.ErrClosedPipe
		}
	}
	queue.Wake(o.grown)
	return len(p), nil
}

func (o *outbox) add(p []byte) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.bytes) >= 2*maxChunk {
		return false
	}
	o.bytes = append(o.bytes, p...)
	return true
}

func (o *outbox) end(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.ended, o.err = true, err
	queue.Wake(o.grown)
}

// acknowledge drops the bytes before offset. It reports false if the outbox does not hold that offset.
func (o *outbox) acknowledge(offset uint64) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if offset < o.offset || offset-o.offset > uint64(len(o.bytes)) {
		return false
	}
	o.offset, o.bytes = offset, o.bytes[offset-o.offset:]
	queue.Wake(o.shrunk)
	return true
}

// next returns up to limit of the first bytes, without dropping them.
func (o *outbox) next(limit int) *Data {
	o.mu.Lock()
	defer o.mu.Unlock()
	d := &Data{Offset: o.offset, Bytes: o.bytes[:min(limit, len(o.bytes))], End: o.ended && len(o.bytes) <= limit}
	if d.End && o.err != nil {
		d.Error = strings.ToValidUTF8(o.err.Error(), "\ufffd")
	}
	return d
}
