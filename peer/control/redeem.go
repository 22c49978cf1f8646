package control

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"
)

// The handshake of an invited dialler is followed by one packet of kindGrant. It carries the result of the listener's Config.Grant as the
// listener's second transport message. The dialler may answer with a packet of the same kind. Then both ends close.

// errNoGrant means that another host has already used the invitation, or that our key is refused.
var errNoGrant = errors.New("the invitation does not admit this host. If it was for one host and has let another one in, 'weave invite' makes a new one. " +
	"If this host has left the network or was removed, it needs 'weave leave --force' first")

// sendGrant sends the credentials to an invited dialler, takes its answer and closes the connection.
func (t *Transport) sendGrant(tcp *net.TCPConn, s session) {
	defer t.closeGently(tcp)
	var grant []byte
	if t.cfg.Grant != nil {
		grant = t.cfg.Grant(s.psk, s.static)
	}
	_ = tcp.SetDeadline(time.Now().Add(t.limits.Handshake))
	if s.sendGrant(tcp, grant) != nil || grant == nil || t.cfg.Take == nil {
		return
	}
	if answer, err := s.readGrant(tcp); err == nil {
		t.cfg.Take(answer)
	}
}

// Redeem presents the invitation with the key psk to all targets in parallel. It returns the credentials of the first target that grants
// them, and that target. If answer is not nil and returns something for them, Redeem waits until the target has taken that. It does not need Run.
func (t *Transport) Redeem(ctx context.Context, targets []string, psk [32]byte, answer func(grant []byte) []byte) (from string, grant []byte, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	grants, errs := make([][]byte, len(targets)), make([]error, len(targets))
	var tries sync.WaitGroup
	for i, target := range targets {
		tries.Go(func() {
			if grants[i], errs[i] = t.redeemAt(ctx, target, psk, answer); errs[i] == nil {
				cancel()
			}
		})
	}
	tries.Wait()
	if i := slices.Index(errs, nil); i >= 0 {
		return targets[i], grants[i], nil
	}
	for _, err := range errs { // a refusal is more informative than a network error
		if errors.Is(err, ErrInvitation) || errors.Is(err, errNoGrant) {
			return "", nil, err
		}
	}
	return "", nil, errors.Join(errs...)
}

func (t *Transport) redeemAt(ctx context.Context, target string, psk [32]byte, answer func([]byte) []byte) ([]byte, error) {
	addrs, err := t.resolve(ctx, target)
	if err != nil {
		return nil, err
	}
	var errs []error
	for _, addr := range addrs {
		tcp, s, err := t.connect(ctx, addr, t.limits.Dial, preface{invited: true}, psk, nil)
		if err == nil {
			var grant []byte
			if grant, err = t.exchange(tcp, s, answer); err == nil {
				return grant, nil
			}
		}
		errs = append(errs, fmt.Errorf("%s: %w", addr, err))
	}
	return nil, errors.Join(errs...)
}

// exchange reads the credentials, answers them and closes the connection.
func (t *Transport) exchange(tcp *net.TCPConn, s session, answer func([]byte) []byte) ([]byte, error) {
	defer t.closeGently(tcp)
	_ = tcp.SetDeadline(time.Now().Add(t.limits.Handshake))
	grant, err := s.readGrant(tcp)
	if err != nil || answer == nil {
		return grant, err
	}
	if own := answer(grant); own != nil {
		err = s.sendGrant(tcp, own)
	}
	return grant, err
}

func (s session) sendGrant(tcp *net.TCPConn, grant []byte) error {
	sealed, err := s.send.Encrypt(nil, nil, grant)
	if err != nil {
		return err
	}
	return sendPacket(tcp, kindGrant, sealed)
}

// readGrant returns credentials that are not empty.
func (s session) readGrant(tcp *net.TCPConn) ([]byte, error) {
	sealed, err := readPacket(tcp, kindGrant)
	if err != nil {
		return nil, err
	}
	grant, err := s.recv.Decrypt(nil, nil, sealed)
	if err != nil {
		return nil, errTampered
	}
	if len(grant) == 0 {
		return nil, errNoGrant
	}
	return grant, nil
}
