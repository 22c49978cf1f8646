package api

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
)

// Reporter describes the daemon's state. Report is called for every status request and must answer at once, from a snapshot.
type Reporter interface {
	Report() Report
}

// Peers changes the list of addresses the daemon dials.
type Peers interface {
	// Connect adds targets, or with replace replaces the whole list. The server has checked their syntax and resolved their names, and
	// passes them on as the user typed them.
	Connect(ctx context.Context, targets []string, replace bool) error
	// Forget removes targets, compared as strings; unknown ones are ignored.
	Forget(ctx context.Context, targets []string) error
}

// Attacher attaches network namespaces to the switch.
type Attacher interface {
	Attach(ctx context.Context, req AttachRequest) (AttachReply, error)
	Detach(ctx context.Context, req AttachRequest) (AttachReply, error)
	// Containers lists the attached containers. With names, it lists only those, in the given order and with the given name as ID, and
	// skips any that are not attached.
	Containers(ctx context.Context, names []string) ([]Container, error)
}

// Lifecycle ends the daemon.
type Lifecycle interface {
	// Stop starts the daemon's shutdown and returns without waiting. It should cancel the context of Server.Run, which still answers the
	// requests in flight, including the one that called Stop.
	Stop()
	// Reset removes all of weave's interfaces, rules and files. The server then calls Stop.
	Reset(ctx context.Context) error
}

// States backs up and restores the daemon's state.
type States interface {
	// Backup writes a copy of the state to w.
	Backup(w io.Writer) error
	// Restart ends the daemon, so that its supervisor restarts it with the staged backup.
	Restart() error
}

// Backends do the work behind the routes. The routes of a nil backend answer 404.
type Backends struct {
	Reporter  Reporter
	Peers     Peers
	Members   Members
	Attacher  Attacher
	Lifecycle Lifecycle
	Secrets   Secrets
	Inviter   Inviter
	Holders   Holders
	Space     Space
	Names     Names
	Hooks     Hooks
	Networks  Networks
	Proxies   Proxies
	Exposer   Exposer
	Services  PortServices
	Policies  Policies
	States    States
	Pods      Pods
	Endpoints Endpoints
	Clients   Clients
	Surveyor  Surveyor
	Capturer  Capturer
	Tracer    Tracer
	AllHosts  AllHosts
	Metrics   http.Handler // GET /metrics
}

// AttachRequest names a network namespace and addresses for it.
type AttachRequest struct {
	// Target is an absolute path to a network namespace, a container's name or ID (prefixed with "ENGINE:" if ambiguous), a name under
	// /run/netns, or a PID in the daemon's PID namespace.
	Target           string
	Addresses        []AddressSpec // at least one
	Network          uint16        // network number, set by engines' plugins and tests; 0 is the default network
	MAC, MTU         string        // as the user wrote them; "" = default
	NoMulticastRoute bool
	Names            []string // to register; if empty, the container's own name
	WithoutDNS       bool     // register no names
	RewriteHosts     bool     // rewrite the container's /etc/hosts
	AddHosts         []string // NAME:ADDRESS entries for /etc/hosts
}

// AddressSpec is a user's request for one address.
type AddressSpec struct {
	// Allocate requests an address from the subnet Prefix, or from the default subnet if Prefix is invalid. Otherwise Prefix is the address
	// itself, such as 10.2.1.1/24.
	Allocate bool
	Prefix   netip.Prefix
}

// AttachReply lists the addresses attached or detached.
type AttachReply struct {
	Addresses []netip.Prefix
	Warnings  []string // for the user
}

// Container is an attached network namespace.
type Container struct {
	ID        string // a container ID, the requested name, or the namespace's identity
	Name      string // the engine's name for it, if any
	MAC       net.HardwareAddr
	Addresses []netip.Prefix
	Health    string // as in Interface
}

// StatusError is an error with an HTTP status. Its text is shown to the user unchanged. Any other backend error is answered with 500.
type StatusError struct {
	Code    int
	Text    string
	NoRoute bool // set by Client: the daemon does not serve this route, and Text says why
}

func (e *StatusError) Error() string { return e.Text }

// BadRequest is a StatusError of status 400.
func BadRequest(text string) *StatusError {
	return &StatusError{Code: http.StatusBadRequest, Text: text}
}

// ErrNotRunning is returned by a Client when nothing listens on the socket.
var ErrNotRunning = errors.New("weave is not running")
