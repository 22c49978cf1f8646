package runtime

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"
)

// Container is an engine's description of a container at one moment.
type Container struct {
	ID          string // 64 hex digits
	Name        string // without the leading slash of Docker's API
	Engine      string // the engine's name
	Infra       bool   // it holds the namespaces of a pod, and has the pod's name
	InfraID     string // of its pod; only a hook tells
	Joins       bool   // it has joined another container's network namespace; only a hook tells, and otherwise Shares does
	Running     bool
	PID         int // of its first process, in the daemon's PID namespace; 0 unless it runs
	Hostname    string
	Domain      string
	Env         []string // NAME=value
	Labels      map[string]string
	NetworkMode string // "default", "bridge", "none", "host", "container:ID", "ns:PATH", or a network's name
	Sandbox     string // path of its network namespace; "" if the engine keeps none
	HostsPath   string // host path of its /etc/hosts, or ""
	ResolvPath  string // host path of its /etc/resolv.conf, or ""
	Entrypoint  []string
	Aliases     []string // its aliases in the engine's networks
	Endpoints   []Endpoint
	NamedVolume bool   // it mounts one
	Dir         string // a directory that is removed with it; only a hook tells

	// Only Inspect and List report the following.
	Runtime     string          // the name that Docker gives its OCI runtime, such as "runc"
	Ports       []PublishedPort // only Docker reports them
	Image       string          // as the user has named it
	Exposed     []string        // see ExposedPorts; it includes the published ones
	Health      Health
	Started     time.Time     // of its first process
	StopSignal  int           // by which the engine asks it to end; 0 if the engine does not report Signalled
	StopTimeout time.Duration // from that signal until the engine kills it, unless the user gives another time
}

// Health says whether a running container is fit for requests. The zero value means that the engine has not been asked.
type Health string

// The states of a container.
const (
	Healthy   Health = "healthy"
	Unchecked Health = "unchecked" // it has no health check
	Starting  Health = "starting"  // its health check has not passed yet
	Unhealthy Health = "unhealthy"
	Paused    Health = "paused"
	Stopping  Health = "stopping" // it has got its stop signal; no Inspect reports this
)

// HealthOf returns the Health for an engine's status of a health check, which is empty without a check.
func HealthOf(status string, paused bool) Health {
	switch h := Health(status); {
	case paused:
		return Paused
	case h == Healthy, h == Starting, h == Unhealthy:
		return h
	}
	return Unchecked
}

// Endpoint is a container's membership in one of its engine's networks.
type Endpoint struct {
	ID      string // "" unless the container runs
	Network string // name
	Aliases []string

	// Only Docker reports the following.
	Links     map[string]string // the container that each link's name stands for, in lower case
	Priority  int               // of its gateway
	Gateway   bool              // the network gives it one
	DualStack bool              // it has addresses of both versions
	Fixed     bool              // the user has chosen an address
}

// Predefined reports whether a network is one of those that Docker always has. Docker resolves no names in them.
func Predefined(network string) bool {
	return network == "bridge" || network == "host" || network == "none"
}

// OnHost reports whether the container uses the host's network namespace, which cannot be attached.
func (c Container) OnHost() bool { return c.NetworkMode == "host" }

// Shares reports whether the container uses the network namespace of another container, or one given by a path.
func (c Container) Shares() bool {
	return strings.HasPrefix(c.NetworkMode, "container:") || strings.HasPrefix(c.NetworkMode, "ns:")
}

// Joined returns the ID or the name of the container whose network namespace c uses, or "".
func (c Container) Joined() string {
	if other, joins := strings.CutPrefix(c.NetworkMode, "container:"); joins {
		return other
	}
	return ""
}

// Shimmed reports whether the container's program is started by the wait shim that the proxy inserts.
func (c Container) Shimmed() bool {
	program := c.Entrypoint
	if len(program) > 2 && program[1] == "--" { // Podman lists its init here with --init; Docker does not list its own
		program = program[2:]
	}
	return len(program) > 0 && program[0] == ShimPath
}

// Getenv returns the last value of name in the container's environment.
func (c Container) Getenv(name string) (string, bool) {
	for _, entry := range slices.Backward(c.Env) {
		if key, value, _ := strings.Cut(entry, "="); key == name {
			return value, true
		}
	}
	return "", false
}

// The location of the wait shim in a container.
const (
	ShimDir  = "/w"
	ShimPath = "/w/w"
)

// Change is the kind of an Event.
type Change uint8

const (
	// Watching is the first event of every Watch. All later changes are reported, so a List after it misses nothing. ID is the engine's
	// version.
	Watching Change = iota + 1
	// Started means that the container's first process runs.
	Started
	// Died means that the first process has ended. The container may start again.
	Died
	// Removed means that the container will not start again.
	Removed
	// Renamed means that the container has a new name.
	Renamed
	// Connected means that the container has joined one of the engine's user-defined networks.
	Connected
	// NetworksChanged means that a user-defined network has been created or removed. ID is the network's.
	NetworksChanged
	// Disconnected means that the container has left a user-defined network with one of the engine's own drivers.
	Disconnected
	// HealthChanged means that the container's Health may have changed.
	HealthChanged
	// Signalled means that the engine has sent the container a signal that it can catch.
	Signalled
	// Created means that the container exists, and may start.
	Created
)

// Event is a change of one container.
type Event struct {
	Change  Change
	ID      string
	OldName string    // of Renamed, if the engine reports it
	Network string    // of Disconnected: the name
	Service string    // of Created: see Container.ReplicaOf
	Signal  int       // of Signalled
	At      time.Time // of Signalled
}

// ErrNoContainer is wrapped in the error of Inspect and Kill if the engine does not know the container.
var ErrNoContainer = errors.New("no such container")

// Engine is a container engine, such as Docker or Podman. Its methods are safe for concurrent use and do not block each other.
type Engine interface {
	// Inspect describes a container, given its ID, a unique prefix of its ID, or its name.
	Inspect(ctx context.Context, ref string) (Container, error)
	// List describes the running containers, including the members and infra containers of pods.
	List(ctx context.Context) ([]Container, error)
	// Watch sends events until ctx ends, and then returns nil. If the engine goes away, it returns the reason. It does not close events. A
	// slow receiver delays events but loses none.
	Watch(ctx context.Context, events chan<- Event) error
	// Kill ends a container at once.
	Kill(ctx context.Context, id string) error
}

// IsEngineID reports whether id has the form of a container ID.
func IsEngineID(id string) bool {
	return len(id) == 64 && strings.Trim(id, "0123456789abcdef") == ""
}

// maxBacklog is how many events may wait for a slow receiver. Each takes about a hundred bytes.
const maxBacklog = 1 << 16

var (
	errSlow  = errors.New("too many events are waiting to be processed")
	errEnded = errors.New("the engine ended the stream of events")
)

// Stream is an engine's stream of raw events. After the last message has been received, Ended delivers one error or is closed.
type Stream[T any] struct {
	Version  string // of the engine
	Messages <-chan T
	Ended    <-chan error
}

// Relay implements the common part of Engine.Watch. It sends Watching and then the messages as translated by event. It returns when ctx
// ends, or when the stream has ended and all events have been delivered.
//
// Engines drop events that are not read soon, so Relay always reads and buffers. It fails if more than maxBacklog events wait; a receiver
// that far behind should list the containers again.
func Relay[T any](ctx context.Context, s Stream[T], event func(T) (Event, bool), out chan<- Event) error {
	waiting := []Event{{Change: Watching, ID: s.Version}}
	messages, ended := s.Messages, s.Ended
	var end error
	for end == nil || len(waiting) > 0 {
		var ready chan<- Event
		var next Event
		if len(waiting) > 0 {
			ready, next = out, waiting[0]
		}
		select {
		case ready <- next:
			waiting = waiting[1:]
		case m := <-messages:
			if e, matters := event(m); matters {
				waiting = append(waiting, e)
			}
			if len(waiting) > maxBacklog {
				return errSlow
			}
		case end = <-ended:
			messages, ended = nil, nil
			if end == nil || errors.Is(end, io.EOF) {
				end = errEnded
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return end
}
