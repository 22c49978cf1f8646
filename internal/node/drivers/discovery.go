package drivers

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/internal/util/ticker"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/discovery"
	"weave.example/weave/runtime/networks"
)

const (
	// settle is how long changes are collected for one listing. A proxy reads all containers again after each event.
	settle = 100 * time.Millisecond
	// settleEach is added for each endpoint of the network, so that constant changes take a fraction of a processor.
	settleEach = 30 * time.Microsecond
	// awaitHosts limits the wait for other hosts after the start. A proxy that has just started has no routes meanwhile.
	awaitHosts = time.Second
	// lookAgain is the interval of listings while they depend on something that sends no signal.
	lookAgain = 500 * time.Millisecond
	// socketInterval is the interval at which the socket is checked. A logout or a cleaner may remove the run directory.
	socketInterval = 2 * time.Second
)

// DiscoveryConfig holds the settings and dependencies of a Discovery.
type DiscoveryConfig struct {
	Shown    []string     // the names of networks
	Subnet   netip.Prefix // of the default network; may be invalid
	Dir      string       // of the socket
	Table    *members.Table
	Networks func() networks.List
	Hosts    func(context.Context) (DiscoveryHosts, error)
	Log      *slog.Logger
}

// DiscoveryHosts says what the mesh and the Table know of the hosts.
type DiscoveryHosts struct {
	Listed  map[peer.Name]bool // has each reachable host, and whether the Table has all of its endpoints
	Silent  []peer.Name        // reachable, but their containers may be dead
	Gone    []peer.Name        // reset or removed
	Carried peer.Carried
}

// A Discovery keeps the listing up to date, and serves it.
type Discovery struct {
	DiscoveryConfig
	changed  chan struct{}
	listener *net.UnixListener // nil if it could not be opened

	began time.Time
	left  map[peer.Name]time.Time // when each unreachable host was first missed
}

// openDiscovery opens the socket, so that containers can mount its directory. Their connections wait for Run, which also reports a failure.
func openDiscovery(cfg DiscoveryConfig) *Discovery {
	p := &Discovery{DiscoveryConfig: cfg, changed: make(chan struct{}, 1)}
	p.listener, _ = discovery.Listen(cfg.Dir)
	return p
}

// Close closes a socket that Run has not taken.
func (p *Discovery) Close() {
	if p.listener != nil {
		p.listener.Close()
	}
}

// Changed reports that the results of the functions in DiscoveryConfig or the Table may have changed. It does not block.
func (p *Discovery) Changed() { queue.Wake(p.changed) }

// Describe adds the Warnings as problems.
func (p *Discovery) Describe(ctx context.Context, d *api.Description) {
	d.AddProblems(api.ProblemOption, p.Warnings(ctx)...)
}

// Warnings names the shown networks that do not exist.
func (p *Discovery) Warnings(context.Context) (texts []string) {
	all := p.Networks()
	for _, name := range p.Shown {
		if name != networks.Default && all.Find(name) == nil {
			texts = append(texts, "--discovery "+name+" shows nothing yet: "+api.NoNetwork(name, all.Names()).Error())
		}
	}
	return texts
}

// Run serves the socket until ctx ends.
func (p *Discovery) Run(ctx context.Context) error {
	p.began = time.Now()
	first, err := p.look(ctx, p.began)
	for err == nil && !first.complete && time.Since(p.began) < awaitHosts && wait.Sleep(ctx, settle) {
		first, err = p.look(ctx, time.Now())
	}
	if ctx.Err() != nil {
		return nil
	}
	if err != nil {
		return err
	}
	server := discovery.NewServer(api.Version, first.listing)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		failure.Supervise(ctx, p.Log, func(ctx context.Context) error { return p.serve(ctx, server) }, "nothing is served for --discovery")
		return nil
	})
	g.Go(func() error { return p.follow(ctx, server, first.next) })
	return g.Wait()
}

// follow publishes a listing after each change, and when the last one is due. That is at next for the first.
func (p *Discovery) follow(ctx context.Context, server *discovery.Server, next time.Time) error {
	for {
		var due <-chan time.Time
		if !next.IsZero() {
			due = time.After(time.Until(next))
		}
		select {
		case <-ctx.Done():
		case <-due:
		case <-p.changed:
			wait.Sleep(ctx, settle+time.Duration(p.Table.Len())*settleEach)
		}
		v, err := p.look(ctx, time.Now())
		if ctx.Err() != nil { // the other hosts would seem to be away
			return nil
		}
		if err != nil {
			return err
		}
		server.Publish(v.listing)
		next = v.next
	}
}

// A view is the result of look.
type view struct {
	listing  *discovery.Listing
	complete bool      // all hosts that are reachable or have endpoints have listed them
	next     time.Time // when it may be outdated although nothing has signalled; zero means never
}

func (v *view) dueAt(t time.Time) {
	if v.next.IsZero() || t.Before(v.next) {
		v.next = t
	}
}

// look makes a listing.
func (p *Discovery) look(ctx context.Context, now time.Time) (view, error) {
	select {
	case <-p.changed:
	default:
	}
	hosts, err := p.Hosts(ctx) // first, because the Table then has all that they have listed
	if err != nil {
		return view{}, err
	}
	v := view{complete: !slices.Contains(slices.Collect(maps.Values(hosts.Listed)), false)}
	if !v.complete {
		v.dueAt(now.Add(lookAgain))
	}
	s := scene{shown: p.Shown, networks: p.Networks(), subnet: p.Subnet, endpoints: p.Table.All(), nickname: p.Table.Nickname, began: p.began}
	left := map[peer.Name]time.Time{}
	for k := range s.endpoints {
		if !k.Origin.IsZero() && !hosts.Listed[k.Origin] {
			left[k.Origin] = cmp.Or(p.left[k.Origin], now)
			v.complete = false
		}
	}
	p.left = left
	s.standing = func(host peer.Name) standing {
		since, missed := left[host]
		switch end := since.Add(dns.Grace); {
		case !missed && slices.Contains(hosts.Silent, host):
			return away
		case !missed:
			return present
		case slices.Contains(hosts.Gone, host):
			return lost
		case hosts.Carried[host]:
			return away
		case now.Before(end):
			v.dueAt(end)
			return away
		}
		return lost
	}
	v.listing = s.listing()
	return v, nil
}

var errRemoved = errors.New("its socket was removed; restart the containers that have mounted its directory, if that was removed too")

// serve serves the socket until ctx ends or the socket is gone.
func (p *Discovery) serve(ctx context.Context, server *discovery.Server) (err error) {
	l := p.listener
	p.listener = nil
	if l == nil {
		l, err = discovery.Listen(p.Dir)
	}
	if err != nil {
		return err
	}
	path := filepath.Join(p.Dir, discovery.SocketName)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return server.Serve(ctx, l, p.Log) })
	g.Go(func() error {
		for range ticker.Every(ctx, socketInterval) {
			if ticker.FileAt(path) == (ticker.File{}) {
				return errRemoved
			}
		}
		return nil
	})
	return g.Wait()
}
