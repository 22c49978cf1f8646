package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
)

// DefaultAttachLimit is how long a client waits for its container to be attached. Only a wait for an address takes longer.
const DefaultAttachLimit = 10 * time.Second

// Network attaches the containers that the proxy starts.
type Network interface {
	// Attach waits until a running container is attached, or returns why it cannot be. It returns nil for a container that is not to be
	// attached. ref is an ID, an ID prefix or a name.
	Attach(ctx context.Context, ref string) error
	// Shortage returns why a starting container would have to wait for an address, or "" if it probably would not.
	Shortage(ctx context.Context) string
	// Interface returns a container's addresses on weave's network. There are none if it is not attached.
	Interface(id string) (mac net.HardwareAddr, addresses []netip.Prefix)
}

// Shim names the host directories with the wait shim, which are mounted in containers.
type Shim struct {
	Dir     string
	NoWait  string // for containers that have nothing to wait for
	Relabel bool   // the host has SELinux, so the mount must be relabelled for containers
}

// Config configures a Proxy, which does not modify it.
type Config struct {
	Upstream string // the engine, unix:///PATH or tcp://HOST:PORT
	Network  Network
	Shim     Shim
	Naming   runtime.Naming // its Domain is the one that weave serves
	DNS      netip.Addr     // the name server for containers; if invalid, they get no DNS settings or host names
	// Unheard reports whether weave cannot get containers' queries first. They are then given DNS. Nil means that it can.
	Unheard func() bool

	ResolvConf string // the host's resolv.conf, whose search domains containers inherit; "": none

	// CreateNetwork finds or creates a network for a client and returns the engine's ID. If it is nil or returns "", the request goes to
	// the engine.
	CreateNetwork func(ctx context.Context, n NewNetwork) (id string, err error)

	// Refuse may answer a request over TCP without TLS in place of the proxy, and reports whether it did. It may be nil.
	Refuse func(http.ResponseWriter, *http.Request) bool

	UserNamespace       bool // the host is in a user namespace, so containers cannot have a domain name
	NoDefaultAllocation bool // attach only containers that ask for addresses
	RewriteInspect      bool
	AttachLimit         time.Duration // 0: DefaultAttachLimit
	Log                 *slog.Logger
}

// Proxy relays between clients and an engine.
type Proxy struct {
	cfg    Config
	engine *engine
	traits traits
}

// New returns a Proxy. The engine need not be running yet.
func New(cfg Config) (*Proxy, error) {
	e, err := newEngine(cfg.Upstream)
	if err != nil {
		return nil, err
	}
	cfg.AttachLimit = cmp.Or(cfg.AttachLimit, DefaultAttachLimit)
	return &Proxy{cfg: cfg, engine: e}, nil
}

const acceptPause = 50 * time.Millisecond // after running out of file descriptors

// Run serves until ctx ends or a listener fails. It then closes the listeners and all connections, and waits for their requests.
func (p *Proxy) Run(ctx context.Context, listeners []net.Listener) error {
	defer p.engine.http.CloseIdleConnections()
	all, ctx := errgroup.WithContext(ctx)
	for _, l := range listeners {
		context.AfterFunc(ctx, func() { _ = l.Close() })
		all.Go(func() error { return p.accept(ctx, l, all) })
	}
	return all.Wait()
}

func (p *Proxy) accept(ctx context.Context, l net.Listener, all *errgroup.Group) error {
	for {
		conn, err := l.Accept()
		switch {
		case ctx.Err() != nil:
			if err == nil {
				_ = conn.Close()
			}
			return nil
		case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE), errors.Is(err, syscall.ECONNABORTED):
			p.cfg.Log.Warn("cannot accept a client's connection", "err", err)
			wait.Sleep(ctx, acceptPause)
		case err != nil:
			return fmt.Errorf("proxy: %w", err)
		default:
			all.Go(func() error { p.serve(ctx, conn); return nil })
		}
	}
}
