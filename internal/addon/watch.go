package addon

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime/kubernetes"
	"weave.example/weave/runtime/kubernetes/client"
)

const (
	lookEvery = 5 * time.Second
	// reclaimSpread keeps all nodes from removing the same peer in the same moment.
	reclaimSpread = 3 * time.Second
	callLimit     = 30 * time.Second
)

// Watch follows the cluster while a daemon runs.
type Watch struct {
	Cluster   *Cluster
	Daemon    *api.Client
	Probe     *Probe
	Passwords string // a file with one a line, which may change; "": none
	Memory    Memory
	Log       *slog.Logger
	Every     time.Duration // between looks at what nobody tells us of: files, and peers that end after their nodes; 0: lookEvery

	nodes chan []*kubernetes.Node // the latest list
	last  []string                // targets that the daemon was told
	were  map[string]bool         // names of nodes, present and past
}

// Run works until ctx ends.
func (w *Watch) Run(ctx context.Context) {
	w.Every = cmp.Or(w.Every, lookEvery)
	w.nodes = make(chan []*kubernetes.Node, 1)
	w.were = w.Memory.nodes()
	var all sync.WaitGroup
	all.Go(func() { w.followNodes(ctx) })
	if w.Passwords != "" {
		all.Go(func() { w.followPasswords(ctx) })
	}
	w.act(ctx)
	all.Wait()
}

// followNodes keeps the latest list of nodes in the channel.
func (w *Watch) followNodes(ctx context.Context) {
	known := map[kubernetes.Key]*kubernetes.Node{}
	feed := client.Feed[*kubernetes.Node]{
		Client: w.Cluster.Client, Path: "/api/v1/nodes",
		Tell: func(u client.Update[*kubernetes.Node]) {
			for _, n := range u.Put {
				known[n.Key()] = n
			}
			for _, key := range u.Gone {
				delete(known, key)
			}
			select {
			case <-w.nodes:
			default:
			}
			w.nodes <- slices.Collect(maps.Values(known))
		},
		Trouble: func(err error) {
			if err != nil {
				w.Log.Warn("the API server is away; everything stays as it is", "err", err)
				return
			}
			w.Log.Info("the API server is back")
		},
	}
	feed.Run(ctx)
}

// act tells the daemon who its peers are, and removes those that are gone for good.
func (w *Watch) act(ctx context.Context) {
	var nodes []*kubernetes.Node
	tick := time.NewTicker(w.Every)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case nodes = <-w.nodes:
		case <-tick.C:
		}
		if nodes == nil {
			continue // the API server has not answered yet
		}
		if err := w.connect(ctx, nodes); err != nil && ctx.Err() == nil {
			w.Log.Warn("the daemon was not told of all nodes; it will be", "err", err)
		}
		if err := w.reclaim(ctx, nodes); err != nil && ctx.Err() == nil {
			w.Log.Warn("the addresses of a deleted node are not taken over yet", "err", err)
		}
	}
}

func (w *Watch) connect(ctx context.Context, nodes []*kubernetes.Node) error {
	for _, n := range nodes {
		if !w.were[n.Name] {
			w.were[n.Name] = true
			if err := w.Memory.save(nodesFile, w.were); err != nil {
				w.Log.Warn("the names of nodes cannot be saved; after a restart the addresses of deleted ones may stay theirs", "err", err)
			}
		}
	}
	now := targets(nodes, w.Cluster.Node)
	if w.last != nil && slices.Equal(now, w.last) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	if err := w.Daemon.Connect(ctx, now, true); err != nil {
		return err
	}
	w.Log.Info("nodes of the cluster", "others", now)
	w.last = now
	return nil
}

// reclaim takes over the addresses of nodes that are gone. The daemons agree on one of them for each.
func (w *Watch) reclaim(ctx context.Context, nodes []*kubernetes.Node) error {
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	owners, err := w.owners(ctx)
	if err != nil {
		return err
	}
	var errs []error
	for _, o := range gone(owners, w.were, nodes) {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(rand.N(min(reclaimSpread, w.Every))):
		}
		text, err := w.Daemon.RemovePeer(ctx, o.Peer)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s(%s): %w", o.Peer, o.Nickname, err))
			continue
		}
		w.Log.Info("a node is gone", "node", o.Nickname, "result", text)
	}
	return errors.Join(errs...)
}

// owners asks the daemon who owns addresses.
func (w *Watch) owners(ctx context.Context) ([]owner, error) {
	text, err := w.Daemon.Report(ctx)
	if err != nil {
		return nil, err
	}
	var report api.Report
	if err := json.Unmarshal([]byte(text), &report); err != nil {
		return nil, err
	}
	var out []owner
	if report.IPAM == nil {
		return nil, nil
	}
	for _, e := range report.IPAM.Entries {
		o := owner{e.Peer, e.Nickname, e.IsKnownPeer || e.Peer == report.Router.Name}
		if !slices.Contains(out, o) {
			out = append(out, o)
		}
	}
	return out, nil
}
