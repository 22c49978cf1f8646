package calls

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"weave.example/weave/peer"
)

// Open calls a method of a host, which may be this one, and returns its reply. The call starts with the first Read at the latest, and lasts
// until Close or the end of ctx. While the handler writes nothing, the hosts exchange one pair of messages per hold. The caller must keep
// reading: a host forgets a call that is not read for three times its hold and three seconds.
func (c *Calls) Open(ctx context.Context, to peer.Name, method string, request []byte, hold time.Duration) io.ReadCloser {
	if to == c.mesh.View().Self.Name {
		return c.openLocal(ctx, to, method, request)
	}
	r := &reply{
		calls: c, ctx: ctx, id: callID{to, rand.Uint64()}, data: make(chan *Data, 2*attempts),
		method: method, request: request, hold: min(hold, maxHold),
	}
	if len(request) > maxRequest {
		r.err = fmt.Errorf("the request has %d bytes, and hosts accept %d", len(request), maxRequest)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open[r.id] = r.data
	return r
}

// localReply is the reply of a call to this host.
type localReply struct {
	*io.PipeReader
	cancel context.CancelFunc
	done   chan struct{}
}

func (c *Calls) openLocal(ctx context.Context, self peer.Name, method string, request []byte) io.ReadCloser {
	ctx, cancel := context.WithCancel(ctx)
	r, w := io.Pipe()
	l := localReply{r, cancel, make(chan struct{})}
	go func() {
		defer close(l.done)
		defer context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })()
		w.CloseWithError(c.run(ctx, self, method, request, w))
	}()
	return l
}

// Close ends the call and waits for its handler.
func (l localReply) Close() error {
	l.cancel()
	<-l.done
	return nil
}

// reply is the reply of a call to another host.
type reply struct {
	calls *Calls
	ctx   context.Context
	id    callID
	data  chan *Data
	hold  time.Duration

	method  string // "" once the host has answered
	request []byte
	offset  uint64 // of the next Data
	unread  []byte
	err     error // follows unread
}

func (r *reply) Read(p []byte) (int, error) {
	for len(r.unread) == 0 {
		if r.err != nil {
			return 0, r.err
		}
		r.err = r.fetch()
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

// fetch gets the next Data. It returns io.EOF or the handler's error with the last one.
func (r *reply) fetch() error {
	for range attempts {
		d, err := r.ask()
		if err != nil {
			return err
		}
		if d == nil {
			continue
		}
		r.method, r.request = "", nil
		r.unread, r.offset = d.GetBytes(), r.offset+uint64(len(d.GetBytes()))
		switch {
		case !d.GetEnd():
			return r.calls.spend(r.ctx, len(r.unread)) // many hosts may answer through one neighbour
		case d.GetError() != "":
			return errors.New(d.GetError())
		}
		return io.EOF
	}
	return r.calls.about(r.id.host, ErrSilent)
}

// ask sends one Read and returns its Data, or nil if none arrives in time.
func (r *reply) ask() (*Data, error) {
	r.calls.mu.Lock()
	limit := max(inFlight/max(len(r.calls.open), 1), minChunk)
	r.calls.mu.Unlock()
	hold := r.hold
	if r.method != "" { // the first answer shows soon whether the host is there
		hold = min(hold, DefaultHold)
	}
	read := &Read{Method: r.method, Request: r.request, Offset: r.offset, Limit: uint32(limit), HoldMs: uint32(hold.Milliseconds())}
	if err := r.calls.send(r.ctx, r.id.host, &Packet{Call: r.id.number, Kind: &Packet_Read{read}}); err != nil {
		return nil, err
	}
	late := time.After(hold + roundTrip)
	for {
		select {
		case d := <-r.data:
			if d.GetOffset() == r.offset { // otherwise it answers a repeated Read
				return d, nil
			}
		case <-late:
			return nil, nil
		case <-r.ctx.Done():
			return nil, r.ctx.Err()
		}
	}
}

// Close ends the call. If the host does not get the message, it forgets the call by itself.
func (r *reply) Close() error {
	r.calls.mu.Lock()
	delete(r.calls.open, r.id)
	r.calls.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.ctx), roundTrip)
	defer cancel()
	_ = r.calls.send(ctx, r.id.host, &Packet{Call: r.id.number, Kind: &Packet_Close{true}})
	return nil
}
