package check

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"weave.example/weave/peer"
	"weave.example/weave/peer/control"
)

// Refused reports whether the error text of a connection says that the passwords differ.
func Refused(failure string) bool { return refusalIn(failure) != nil }

func refusalIn(failure string) error {
	for _, err := range []error{control.ErrPassword, control.ErrPeerHasPassword, control.ErrPeerHasNoPassword} {
		if strings.Contains(failure, err.Error()) {
			return err
		}
	}
	return nil
}

// password checks whether a host accepts this host's password, from the daemon's last attempt or by a handshake.
func password(ctx context.Context, asked Options, h Host, at netip.AddrPort) []Finding {
	given := len(asked.Passwords) > 0
	err := refusalIn(h.Failure)
	if err == nil || given {
		err = handshake(ctx, at, asked.Passwords)
		switch {
		case given:
		case errors.Is(err, control.ErrPeerHasPassword) && asked.Encrypted && h.Target:
			return fine("", "it has a password, and has not refused this host's")
		case errors.Is(err, control.ErrPeerHasPassword) && (asked.Encrypted || !asked.Running):
			return warning("", "it has a password, and this host needs the same: 'weave check --password-file FILE' tries one")
		case err == nil && asked.Encrypted:
			err = control.ErrPeerHasNoPassword
		}
	}
	switch {
	case err == nil && given:
		return fine("", "it accepts the password")
	case err == nil:
		return fine("", "it needs no password")
	case errors.Is(err, control.ErrPassword):
		return problem("", "it refuses this host's password: use the same on both ('weave password add' changes a daemon that runs)")
	case errors.Is(err, control.ErrPeerHasPassword):
		return problem("", "it refuses this host, which has no password: 'weave invite' there prints the command for this one, or launch with the same password")
	case errors.Is(err, control.ErrPeerHasNoPassword):
		return problem("", "it has no password and refuses this host's: launch both with the same, or both without")
	}
	if _, foreign := errors.AsType[*control.ForeignError](err); foreign {
		return problem("", fmt.Sprintf("%v. Launch weave there, or name its port (HOST:PORT)", err))
	}
	return warning("", fmt.Sprintf("cannot tell whether it accepts this host: no handshake: %v", err))
}

// handshake tries the passwords. It uses a throwaway key, so that the other host does not take it for a peer.
func handshake(ctx context.Context, at netip.AddrPort, passwords []string) error {
	cfg := control.Config{Limits: control.Limits{Dial: dialTime, Handshake: dialTime}}
	_, _ = rand.Read(cfg.Private[:]) // never fails
	for _, typed := range passwords {
		for _, spelling := range peer.Spellings(typed) {
			cfg.PSKs = append(cfg.PSKs, peer.PSK(spelling))
		}
	}
	t, err := control.New(cfg)
	if err != nil {
		return err
	}
	return t.Try(ctx, at)
}
