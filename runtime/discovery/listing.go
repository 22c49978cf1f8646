package discovery

import (
	"net/netip"
	"strings"
	"time"

	"weave.example/weave/runtime"
)

// A Listing is all that a Server shows at one time. It must not be modified once it is published.
type Listing struct {
	Containers []*Container // the newest first
	Networks   []*Network

	byID     map[string]*Container
	outdated chan struct{} // closed when the next one is published
}

// A Container is a running container.
type Container struct {
	ID         string // 64 hex digits; unique in the Listing
	Name       string // several containers may have the same
	Image      string
	Labels     map[string]string
	Exposed    []string // as in runtime.Container
	Started    time.Time
	Health     runtime.Health // Healthy, Unchecked, Starting, Unhealthy or Paused
	Remark     string         // a word for users, in the status
	Interfaces []Interface    // at least one
}

// An Interface is a container's place in a network. One of its addresses may be invalid.
type Interface struct {
	Network    *Network
	MAC        runtime.MAC
	IPv4, IPv6 netip.Prefix
}

// A Network is one of the networks whose containers are shown.
type Network struct {
	ID, Name string
	Subnets  []netip.Prefix
	Internal bool
	Labels   map[string]string
	Created  time.Time
}

// find returns the containers that a word stands for, as in Docker: an ID, or else a name, or else the start of an ID.
func (l *Listing) find(word string) (named []*Container) {
	if c := l.byID[word]; c != nil {
		return []*Container{c}
	}
	var begun []*Container
	for _, c := range l.Containers {
		if c.Name == word {
			named = append(named, c)
		}
		if strings.HasPrefix(c.ID, word) {
			begun = append(begun, c)
		}
	}
	if len(named) > 0 {
		return named
	}
	return begun
}

// state returns Docker's word for the container's state.
func (c *Container) state() string {
	if c.Health == runtime.Paused {
		return "paused"
	}
	return "running"
}

// check returns Docker's word for the result of the container's health check.
func (c *Container) check() string {
	switch c.Health {
	case runtime.Unchecked:
		return noCheck
	case runtime.Paused:
		return string(runtime.Unhealthy)
	}
	return string(c.Health)
}

const noCheck = "none"
