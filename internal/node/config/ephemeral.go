package config

import (
	"errors"
	"fmt"
	"time"

	"weave.example/weave/ipam"
)

// The default and the bounds of Config.Ephemeral.
const (
	DefaultEphemeral = 5 * time.Minute
	minEphemeral     = time.Second
	maxEphemeral     = 24 * time.Hour
)

// CheckEphemeral returns an error if timeout is not valid for an ephemeral host.
func CheckEphemeral(timeout time.Duration) error {
	if timeout < minEphemeral || timeout > maxEphemeral {
		return fmt.Errorf("invalid --ephemeral-timeout %v, should be %v to %gh", timeout, minEphemeral, maxEphemeral.Hours())
	}
	return nil
}

// MakeEphemeral makes the host an observer. It returns an error if f, from which c was parsed, asks for a part of the range.
func (c *AddressConfig) MakeEphemeral(f AddressFlags) error {
	switch {
	case f.Init != "" && c.Init.Mode != ipam.InitObserver:
		err := fmt.Errorf("a host with --ephemeral takes no part in dividing the range: leave out --ipalloc-init %s, or set it to observer", f.Init)
		return CausedBy(err, "ephemeral", "ipalloc-init")
	case c.ReclaimAfter > 0:
		err := errors.New("a host with --ephemeral cannot take over addresses: leave out --reclaim-after, or set it to 0")
		return CausedBy(err, "ephemeral", "reclaim-after")
	}
	c.Init = ipam.Init{Mode: ipam.InitObserver}
	return nil
}
