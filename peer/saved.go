package peer

import (
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"weave.example/weave/peer/wire"
)

// Keys of Save effects.
const (
	keyVersion   = "version"
	keyTargets   = "targets"
	keyAddresses = "addresses"
	keyOriginal  = "original"
	keyHadPeer   = "had-peer"
	keyPinPrefix = "pin/"
	keyUsed      = "used/" // last use of a pin, Unix time in seconds
	keyRuling    = "ruling/"
	keyContact   = "contact/"
)

// Saved is the state that Save effects stored for the next start.
type Saved struct {
	Pins      map[Name]PublicKey
	PinsUsed  map[Name]time.Time
	Rulings   map[PublicKey]Ruling
	Contacts  []Contact
	Version   uint64
	Targets   []string // for Connect, when the daemon resumes
	Addresses []string // for Config.KnownAddresses after a crash
	Original  []byte   // for Config.Original
	HadPeer   bool     // set when the last pin has expired
}

// Members returns the pins of the peers that have been in the network, without those that have only visited.
func (s *Saved) Members() map[Name]PublicKey {
	members := maps.Clone(s.Pins)
	for _, c := range s.Contacts {
		if c.visitor && members[c.Name] == c.Key {
			delete(members, c.Name)
		}
	}
	return members
}

// Restore loads one saved key and value. It ignores unknown keys. For an unreadable value it returns an error and leaves s unchanged.
func (s *Saved) Restore(key string, value []byte) error {
	switch {
	case key == keyVersion:
		v, err := strconv.ParseUint(string(value), 10, 64)
		if err != nil {
			return fmt.Errorf("restore %s: %w", key, err)
		}
		s.Version = v
	case key == keyTargets:
		s.Targets = splitLines(value)
	case key == keyAddresses:
		s.Addresses = splitLines(value)
	case key == keyHadPeer:
		s.HadPeer = true
	case key == keyOriginal:
		s.Original = value
	case strings.HasPrefix(key, keyPinPrefix):
		n, err := ParseName(strings.TrimPrefix(key, keyPinPrefix))
		if err != nil {
			return fmt.Errorf("restore %s: %w", key, err)
		}
		if len(value) != KeyLen {
			return fmt.Errorf("restore %s: %w", key, ErrBadKey)
		}
		if s.Pins == nil {
			s.Pins = make(map[Name]PublicKey)
		}
		s.Pins[n] = PublicKey(value)
	case strings.HasPrefix(key, keyUsed):
		n, err := ParseName(strings.TrimPrefix(key, keyUsed))
		at, bad := strconv.ParseInt(string(value), 10, 64)
		if err = errors.Join(err, bad); err != nil {
			return fmt.Errorf("restore %s: %w", key, err)
		}
		if s.PinsUsed == nil {
			s.PinsUsed = make(map[Name]time.Time)
		}
		s.PinsUsed[n] = time.Unix(at, 0)
	case strings.HasPrefix(key, keyContact):
		c, ok := readContact(strings.TrimPrefix(key, keyContact), value)
		if !ok {
			return fmt.Errorf("restore %s: malformed", key)
		}
		s.Contacts = append(s.Contacts, c)
	case strings.HasPrefix(key, keyRuling):
		var w wire.Ruling
		err := proto.Unmarshal(value, &w)
		k, r, ok := readRuling(&w)
		if err != nil || !ok {
			return fmt.Errorf("restore %s: malformed", key)
		}
		if s.Rulings == nil {
			s.Rulings = make(map[PublicKey]Ruling)
		}
		s.Rulings[k] = r
	}
	return nil
}

func usedKey(n Name) string { return keyUsed + n.String() }

func rulingKey(k PublicKey) string { return keyRuling + k.String() }

func pinKey(n Name) string { return keyPinPrefix + n.String() }

func joinLines(lines []string) []byte { return []byte(strings.Join(lines, "\n")) }

func splitLines(b []byte) []string {
	if len(b) == 0 {
		return nil
	}
	return strings.Split(string(b), "\n")
}
