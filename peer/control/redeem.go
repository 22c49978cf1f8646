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

// errNoGrant means that another host has already used the invitation, or that our key is refused.
var errNoGrant = errors.New("the invitation does not admit this host. If it was for one host and has let another one in, 'weave invite' makes a new one. " +
	"If this host has left the network or was removed, it needs 'weave leave --force' first")

// sendGrant sends the credentials to an invited dialler and closes the connection.
func (t *Transport) sendGrant(tcp *net.TCPConn, s session) {
	var grant []byte
	if t.cfg.Grant != nil {
		grant = t.cfg.Grant(s.psk, s.static)
	}
	if sealed, err := s.send.Encrypt(nil, nil, grant); err == nil {
		_ = sendPacket(tcp, kindGrant, sealed)
	}
	t.closeGently(tcp)
}

// Redeem presents the invitation with the key psk to all targets in parallel. It returns the credentials of the first target that grants
// them, and that target. It does not need Run.
func (t *Transport) Redeem(ctx context.Context, targets []string, psk [32]byte) (from string, grant []byte, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	grants, errs := make([][]byte, len(targets)), make([]error, len(targets))
	var tries sync.WaitGroup
	for i, target := range targets {
		tries.Go(func() {
			if grants[i], errs[i] = t.redeemAt(ctx, target, psk); errs[i] == nil {
				cancel()
			}
		})
	}
	tries.Wait()
	if i := slices.IndexFunc(grants, func(g []byte) bool { return g != nil }); i >= 0 {
		return targets[i], grants[i], nil
	}
	for _, err := range errs { // a refusal is more informative than a network error
		if errors.Is(err, ErrInvitation) || errors.Is(err, errNoGrant) {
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
		tcp, s, err := t.connect(ctx, addr, t.limits.Dial, preface{invited: true}, psk, nil)
		if err == nil {
			var grant []byte
			if grant, err = t.readGrant(tcp, s); err == nil {
				return grant, nil
			}
		}
		errs = append(errs, fmt.Errorf("%s: %w", addr, err))
	}
	return nil, errors.Join(errs...)
}

// readGrant reads the credentials and closes the connection.
func (t *Transport) readGrant(tcp *net.TCPConn, s session) ([]byte, error) {
	defer tcp.Close()
	_ = tcp.SetDeadline(time.Now().Add(t.limits.Handshake))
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
