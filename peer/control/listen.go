package control

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"time"
)

// acceptFrom accepts connections until l is closed. Only open handshakes and the rate of new handshakes per source are limited, so a
// connection that closes without sending anything, such as a health check, uses up no turn.
func (t *Transport) acceptFrom(ctx context.Context, l *net.TCPListener) {
	for {
		tcp, err := l.AcceptTCP()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // probably out of file descriptors; some may be freed soon
			t.count.acceptErrors.Add(1)
			if !sleep(ctx, t.limits.Interval) {
				return
			}
			continue
		}
		t.count.accepted.Add(1)
		t.spawn(func() { t.incoming(ctx, tcp) })
	}
}

// admit waits until the rate limit of the source allows another handshake.
func (t *Transport) admit(ctx context.Context, from netip.Addr) error {
	wait, err := t.sources.take(time.Now(), from)
	if err == nil && !sleep(ctx, wait) {
		err = ctx.Err()
	}
	return err
}

// sleep waits for d. It returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	if d <= 0 {
		return ctx.Err() == nil
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// incoming performs the handshake on an accepted connection and serves it.
func (t *Transport) incoming(ctx context.Context, tcp *net.TCPConn) {
	remote := remoteOf(tcp)
	if old := t.half.add(tcp, remote.Addr()); old != nil {
		t.count.evicted.Add(1)
		_ = old.Close()
	}
	s, err := t.runHandshake(ctx, tcp, preface{}, [32]byte{}, t.ring.Load())
	t.half.remove(tcp)
	if err == nil && s.invited {
		t.sendGrant(tcp, s)
		return
	}
	if err == nil {
		t.serve(tcp, "", s)
		return
	}
	t.cfg.Log.Debug("incoming connection refused", "remote", remote, "reason", err)
	if errors.Is(err, errBusySource) {
		t.count.limited.Add(1)
		_ = tcp.Close()
		return
	}
	if isPeer(err) {
		t.count.refused.Add(1)
		t.emit(Refused{Remote: remote, Err: err})
		t.closeGently(tcp)
		return
	}
	t.count.garbage.Add(1)
	_ = tcp.Close()
}

// isPeer reports whether a failed handshake was with a weave peer.
func isPeer(err error) bool {
	var op *net.OpError // includes time-outs and resets
	var foreign *ForeignError
	return !errors.As(err, &foreign) && !errors.As(err, &op) && !errors.Is(err, net.ErrClosed)
}
