package single

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"weave.example/weave/peer"
	"weave.example/weave/peer/gossip"
)

// Claim says that a host has a container of a service.
type Claim struct {
	ID, Name string // of the container
	Service  string // PROJECT/SERVICE, or else the container's name
	Networks []string
	Single   bool `json:",omitempty"` // the service must run on one host
	Volume   bool `json:",omitempty"` // it keeps data, and the user has not said whether it is single
	Yields   bool `json:",omitempty"` // a claim with a Volume is its rival

	// The core sets these.
	Since   int64 // when the host first claimed the service, in milliseconds since 1970
	Copy    bool  `json:",omitempty"`
	Running bool  `json:",omitempty"`

	Aliases []string        `json:",omitempty"` // the names that its engine resolves to it, in lower case
	Moves   map[string]Move `json:",omitempty"` // by short name; immutable

	// These matter only to the container's host.
	Engine  string `json:",omitempty"`
	Dir     string `json:",omitempty"` // a directory that is removed with it
	Started int64  `json:",omitempty"` // identifies its latest run, if its engine tells
}

// meets reports whether two claims are to the same service.
func (c Claim) meets(o Claim) bool {
	return c.Service == o.Service && slices.ContainsFunc(c.Networks, func(n string) bool { return slices.Contains(o.Networks, n) })
}

// with returns c with what an earlier claim of the same container knew, apart from its standing.
func (c Claim) with(was Claim) Claim {
	c.Single, c.Volume, c.Running = c.Single || was.Single, c.Volume || was.Volume && c.Started == 0, was.Running // a running container is known in full
	c.Engine, c.Dir, c.Started = cmp.Or(c.Engine, was.Engine), cmp.Or(c.Dir, was.Dir), cmp.Or(c.Started, was.Started)
	c.Aliases = union(c.Aliases, was.Aliases)
	c.Yields = c.Yields || was.Yields
	for name, m := range was.Moves {
		if m.At >= c.Moves[name].At {
			c = c.withMove(name, m)
		}
	}
	return c
}

func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// statement holds all claims of a host. It is immutable. Its JSON form is sent and saved.
type statement struct {
	Host     peer.Name
	Nickname string
	Version  int64
	Claims   []Claim  // sorted by ID
	Former   []Claim  `json:",omitempty"` // sorted by service, without IDs
	Projects []string `json:",omitempty"` // as in Present

	raw string // as its host has encoded it, with the fields of later releases
}

// Limits.
const (
	maxStatement = 128 << 10 // bytes; it must fit in a peer.SendMessage
	maxHosts     = 1 << 12
	maxVersion   = 1 << 62
)

// supersedes reports whether s replaces o, which may be nil. Versions can repeat after a host has lost its state.
func (s *statement) supersedes(o *statement) bool {
	return o == nil || cmp.Or(cmp.Compare(s.Version, o.Version), strings.Compare(s.raw, o.raw)) > 0
}

func encode(v any) []byte {
	text, _ := json.Marshal(v) // cannot fail with these types
	return text
}

func readStatement(data []byte) (*statement, error) {
	s := &statement{raw: string(data)}
	if err := json.Unmarshal(data, s); err != nil {
		return nil, fmt.Errorf("%w: %w", gossip.ErrMessage, err)
	}
	if s.Host.IsZero() || s.Version <= 0 || s.Version > maxVersion || len(data) > maxStatement {
		return nil, fmt.Errorf("%w: claims of %v in version %d and %d bytes", gossip.ErrMessage, s.Host, s.Version, len(data))
	}
	return s, nil
}

type entry = gossip.Entry[peer.Name, *statement]

type wireEntry struct {
	Version   uint64
	Removed   bool `json:",omitempty"`
	Statement json.RawMessage
}

func writeEntry(e entry) []byte {
	return encode(wireEntry{e.Version, e.Removed, json.RawMessage(e.Value.raw)})
}

func readEntry(data []byte) (entry, error) {
	var w wireEntry
	if err := json.Unmarshal(data, &w); err != nil {
		return entry{}, fmt.Errorf("%w: %w", gossip.ErrMessage, err)
	}
	s, err := readStatement(encode(w.Statement)) // in the form in which writeEntry passes it on
	if err != nil {
		return entry{}, err
	}
	return entry{Key: s.Host, Value: s, Version: w.Version, Removed: w.Removed}, nil
}
