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
// listener's second transport message. Then both ends close.

// errNoGrant means that another host has already used the invitation.
var errNoGift = errors.New("the invitation was for one host and has let another one in: 'weave invite' makes a new one")

// sendGrant sends the credentials to an invited dialler and closes the connection.
func (t *Transport) give(tcp *net.TCPConn, s session) {
	var gift []byte
	if t.cfg.Gift != nil {
		gift = t.cfg.Gift(s.psk, s.static)
	}
	if sealed, err := s.send.Encrypt(nil, nil, gift); err == nil {
		_ = (&handshake{rw: tcp}).send(kindGift, sealed)
	}
	t.closeGently(tcp)
}

// Redeem presents the invitation with the key psk to all targets in parallel. It returns the credentials of the first target that grants
// them, and that target. It does not need Run.
func (t *Transport) Redeem(ctx context.Context, targets []string, psk [32]byte) (from string, gift []byte, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	gifts, errs := make([][]byte, len(targets)), make([]error, len(targets))
	var tries sync.WaitGroup
	for i, target := range targets {
		tries.Go(func() {
			if gifts[i], errs[i] = t.redeemAt(ctx, target, psk); errs[i] == nil {
				cancel()
			}
		})
	}
	tries.Wait()
	if i := slices.IndexFunc(gifts, func(g []byte) bool { return g != nil }); i >= 0 {
		return targets[i], gifts[i], nil
	}
	for _, err := range errs { // a refusal is more informative than a network error
		if errors.Is(err, ErrInvitation) || errors.Is(err, errNoGift) {
			return "", nil, err
		}
	}
	return "", nil, errors.Join(errs...)
}

func (t *Transport) redeemAt(ctx context.Context, target string, psk [32]byte) ([]byte, error) {
	addrs, err := t.resolve(ctx, target)
	if err != nil {
		return nil, err
	}
	var errs []error
	for _, addr := range addrs {
		tcp, s, err := t.connect(ctx, addr, preface{invited: true}, psk)
		if err == nil {
			var gift []byte
			if gift, err = t.accept(tcp, s); err == nil {
				return gift, nil
			}
		}
		errs = append(errs, fmt.Errorf("%s: %w", addr, err))
	}
	return nil, errors.Join(errs...)
}

// readGrant reads the credentials and closes the connection.
func (t *Transport) accept(tcp *net.TCPConn, s session) ([]byte, error) {
	defer tcp.Close()
	_ = tcp.SetDeadline(time.Now().Add(t.limits.Handshake))
	kind, sealed, err := (&handshake{rw: tcp}).receive()
	if err != nil {
		return nil, err
	}
	if kind != kindGift {
		return nil, errPacket
	}
	gift, err := s.recv.Decrypt(nil, nil, sealed)
	if err != nil {
		return nil, errTampered
	}
	if len(gift) == 0 {
		return nil, errNoGift
	}
	return gift, nil
}
