package docker

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/server"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime/plugin"
	"weave.example/weave/runtime/proxy"
	"weave.example/weave/runtime/shim"
)

// Proxy runs the Docker API proxy. If Docker is not running at launch, the proxy starts when Docker does.
type Proxy struct {
	d     *Part
	await Await
	dirs  *shim.Dirs // nil until open has installed the shim

	mu     sync.Mutex
	off    string // why the proxy is disabled; "" if it runs or waits for Docker
	fault  error  // why the last attempt to listen has failed
	proxy  *proxy.Proxy
	opened *proxy.Listeners // nil until the proxy listens
}

// OpenProxy returns the proxy. An enabled proxy listens at once if Docker is running or was named in --runtime.
func (d *Part) OpenProxy(await Await) (*Proxy, error) {
	s := &Proxy{d: d, await: await}
	switch {
	case d.Cfg.Engines.Docker == "":
		s.off = "weave was launched without Docker (--runtime, --docker-api)"
		return s, shim.Release(d.Cfg.Paths.State)
	case d.engine == nil:
		s.off = "weave cannot use Docker's endpoint " + d.Cfg.Engines.Docker + ", see its log"
		return s, shim.Release(d.Cfg.Paths.State)
	case len(d.Cfg.Proxy.Endpoints.List) == 0:
		s.off = "weave was launched with --proxy=false"
	case awaitsDocker(d.Cfg):
		d.Log.Info("Docker is not available to this user yet; the proxy starts when it is", "socket", d.Cfg.Proxy.Endpoints.Like)
	default:
		return s, s.open()
	}
	if !shim.Installed(d.Cfg.Paths.State) {
		return s, nil
	}
	_, err := s.installShim() // for containers created through an earlier daemon's proxy
	return s, err
}

// ProbeProxy opens and closes the endpoints at which OpenProxy would listen, and returns the error that OpenProxy would.
func ProbeProxy(cfg config.Config) error {
	if cfg.Engines.Docker == "" || len(cfg.Proxy.Endpoints.List) == 0 || awaitsDocker(cfg) {
		return nil
	}
	listeners, err := proxy.Listen(cfg.Proxy.Endpoints)
	if err == nil {
		listeners.Close()
	}
	return err
}

// awaitsDocker reports whether the proxy must wait until Docker is available.
func awaitsDocker(cfg config.Config) bool {
	return cfg.Engines.Auto && !listens(cfg.Proxy.Endpoints.Like) || inventory.CheckOwner(cfg.Engines.Docker, cfg.Rootless) != nil
}

// listens reports whether a unix socket accepts connections. It returns true for "", which stands for an engine reached over TCP.
func listens(socket string) bool { return socket == "" || plugin.Answers(socket) }

// open starts listening.
func (s *Proxy) open() error {
	d, cfg := s.d, s.d.Cfg.Proxy
	if s.dirs == nil {
		dirs, err := s.installShim()
		if err != nil {
			return err
		}
		s.dirs = &dirs
	}
	p, err := proxy.New(proxy.Config{
		Upstream: d.Cfg.Engines.Docker, Network: proxied{d, s.await}, Naming: d.Cfg.Engines.Naming, DNS: d.NameServer, Unheard: d.Ports.Refused, ResolvConf: d.Cfg.Names.ResolvConf,
		Shim: proxy.Shim{Dir: s.dirs.Wait, NoWait: s.dirs.NoWait, Relabel: selinux()}, Log: d.Log.With("part", "proxy"),
		NoDefaultAllocation: cfg.NoDefaultAllocation || d.Addresses == nil, RewriteInspect: cfg.RewriteInspect,
		UserNamespace: inUserNamespace(), CreateNetwork: d.createNetwork, Refuse: server.NewOwnNames("").RefuseBrowser,
	})
	if err != nil {
		return err
	}
	cfg.Endpoints.HTTP2 = p.HTTP2
	listeners, err := proxy.Listen(cfg.Endpoints)
	if err != nil {
		return err
	}
	if err := os.Chmod(d.Cfg.Paths.Run, 0o711); err != nil { // let the engine's users reach the proxy's socket
		listeners.Close()
		return err
	}
	for _, address := range cfg.Open() {
		d.Log.Warn("the proxy does not authenticate clients: anyone who reaches this address can be root on this host; use --tlsverify", "address", address)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.proxy, s.opened = p, listeners
	return nil
}

// openLate is like open, for a daemon that runs on after a failure.
func (s *Proxy) openLate() error {
	err := s.open()
	failure.Note(s.d.Log, err, "cannot start the proxy, so Docker's API is not proxied")
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fault = err
	return err
}

// Run serves until ctx ends. It first waits for Docker if necessary.
func (s *Proxy) Run(ctx context.Context) error {
	if s.off != "" {
		return nil
	}
	if s.opened == nil {
		select {
		case <-ctx.Done():
			return nil
		case <-s.d.engine.Reached():
		}
		if s.openLate() != nil && !reopen(ctx, s.openLate) {
			return nil
		}
		s.d.Log.Info("Docker's API is proxied", "addresses", s.opened.Addresses())
	}
	return s.proxy.Run(ctx, s.opened.Listeners())
}

// Close removes the sockets, and tells the shims that no attach is in progress.
func (s *Proxy) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.opened != nil {
		s.opened.Close()
	}
	if p := s.d.pending.Load(); p != nil {
		_ = p.Close()
	}
}

// ProxyAddresses returns the listening addresses, or an error that explains why there are none.
func (s *Proxy) ProxyAddresses() ([]string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.off != "":
		return nil, errors.New(s.off)
	case s.opened == nil && s.fault != nil:
		return nil, s.fault
	case s.opened == nil:
		why := s.d.engine.Reason()
		return nil, fmt.Errorf("weave has no Docker to work with yet: %s", why)
	}
	return s.opened.Addresses(), nil
}

func (s *Proxy) installShim() (shim.Dirs, error) {
	dirs, err := shim.Install(s.d.Cfg.Paths.State, "/proc/self/exe", s.d.routes())
	if err != nil {
		return dirs, err
	}
	pending, err := shim.OpenPending(dirs)
	if err == nil {
		s.d.pending.Store(pending)
	}
	return dirs, err
}

// selinux reports whether SELinux is enabled. Containers can then use only files that are labelled for them (selinux(8)).
func selinux() bool {
	_, err := os.Stat("/sys/fs/selinux/enforce")
	return err == nil
}

// inUserNamespace reports whether this process runs in a user namespace, such as an unprivileged LXC container (user_namespaces(7)).
func inUserNamespace() bool {
	ids, err := os.ReadFile("/proc/self/uid_map")
	return err == nil && strings.Join(strings.Fields(string(ids)), " ") != "0 0 4294967295"
}

// Operations returns the proxy's operations.
func (s *Proxy) Operations() []api.Handler {
	return []api.Handler{api.Query(api.GetProxyAddresses, func(context.Context) ([]string, error) {
		addresses, err := s.ProxyAddresses()
		if err != nil {
			return nil, &api.Error{Kind: api.KindNotFound, Text: err.Error()}
		}
		return addresses, nil
	})}
}

// Describe adds the proxy to the host's description, while it listens.
func (s *Proxy) Describe(_ context.Context, d *api.Description) {
	if addresses, err := s.ProxyAddresses(); err == nil {
		d.Proxy = &api.Proxy{Addresses: addresses}
	}
}
