package peer

import (
	"maps"
	"time"
)

// trust holds the state that decides which peers are accepted.
type trust struct {
	pins    map[Name]PublicKey
	used    map[Name]time.Time // last use of each pin, accurate to a day
	sweptAt time.Time          // time of the last sweep of pins
	warned  Name               // the peer whose key conflict was logged last; repeats are only counted

	rulings  map[PublicKey]Ruling
	expelled [][32]byte // X25519 keys of the refusing rulings, for views
	rejected map[Name]rejected

	mismatchedSince map[Name]time.Time // since when each peer has had no password in common with us
	mismatchAt      time.Time          // when the next mismatchGrace ends; zero if none is running
}

func newTrust(cfg Config) trust {
	t := trust{
		pins: make(map[Name]PublicKey, len(cfg.Pins)), used: make(map[Name]time.Time, len(cfg.PinsUsed)),
		rulings: make(map[PublicKey]Ruling, len(cfg.Rulings)), rejected: make(map[Name]rejected),
		mismatchedSince: make(map[Name]time.Time),
	}
	maps.Copy(t.pins, cfg.Pins)
	maps.Copy(t.used, cfg.PinsUsed)
	maps.Copy(t.rulings, cfg.Rulings)
	t.listExpelled()
	t.pins[cfg.Name] = cfg.Identity.PublicKey()
	return t
}
