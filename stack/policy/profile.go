package policy

import (
	"slices"
	"strings"
	"time"
)

// Profile describes a container to those who send it requests. No policy matches it.
type Profile struct {
	ID      string    `json:",omitempty"` // of the container, if that is not the endpoint's
	State   string    `json:",omitempty"` // one of the states below, or of runtime.Health; "" only in the zero Profile
	Image   string    `json:",omitempty"`
	Ports   []string  `json:",omitempty"` // the exposed ones, such as "80/tcp"
	Started time.Time `json:",omitzero"`  // in whole seconds
}

// The states in which a container must get no requests, even if no other can take them.
const (
	StateNew  = "new"  // its interface or its health is still to come
	StateCopy = "copy" // another host has its single service
)

// Limits of a profile.
const (
	MaxPorts = 64

	maxWord  = 64 // bytes of the ID, the state or a port
	maxImage = 512
)

// trimmed truncates a profile to the limits of a message.
func (p Profile) trimmed() Profile {
	p.Image = strings.ToValidUTF8(p.Image[:min(len(p.Image), maxImage)], "")
	p.Ports = atMost(p.Ports, MaxPorts)
	if !p.Started.IsZero() {
		p.Started = time.Unix(p.Started.Unix(), 0)
	}
	return p
}

// fits reports whether a profile is within the limits of a message.
func (p Profile) fits() bool {
	long := func(word string) bool { return len(word) > maxWord }
	return !long(p.ID) && !long(p.State) && len(p.Image) <= maxImage && len(p.Ports) <= MaxPorts && !slices.ContainsFunc(p.Ports, long)
}

func (p Profile) equal(other Profile) bool {
	return p.ID == other.ID && p.State == other.State && p.Image == other.Image && slices.Equal(p.Ports, other.Ports) &&
		p.Started.Equal(other.Started)
}

// bytes returns a bound on the profile's size in a message, once it is trimmed.
func (p Profile) bytes() int {
	if p.State == "" {
		return 0
	}
	size := 32 + len(p.ID) + len(p.State) + min(len(p.Image), maxImage)
	for _, port := range atMost(p.Ports, MaxPorts) {
		size += 2 + len(port)
	}
	return size
}

func (p Profile) wire() *WireProfile {
	if p.State == "" {
		return nil
	}
	w := &WireProfile{Id: p.ID, State: p.State, Image: p.Image, Ports: p.Ports}
	if !p.Started.IsZero() {
		w.Started = uint32(p.Started.Unix())
	}
	return w
}

func (w *WireProfile) profile() Profile {
	if w.GetState() == "" {
		return Profile{}
	}
	p := Profile{ID: w.Id, State: w.State, Image: w.Image, Ports: w.Ports}
	if w.Started != 0 {
		p.Started = time.Unix(int64(w.Started), 0)
	}
	return p
}
