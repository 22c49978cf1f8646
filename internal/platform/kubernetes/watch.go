package kubernetes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	apiclient "weave.example/weave/internal/api/client"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime/kubernetes"
	"weave.example/weave/runtime/kubernetes/client"
)

const (
	pollInterval = 5 * time.Second
	// reclaimSpread bounds a random delay, so that the nodes do not all remove the same peer at once.
	reclaimSpread = 3 * time.Second
	callTimeout   = 30 * time.Second
)

// Watch follows the cluster and updates the running daemon.
type Watch struct {
	Cluster *Cluster
	Daemon  *apiclient.Client
	Secrets *Secrets
	Cache   Cache
	Log     *slog.Logger
	Every   time.Duration // poll interval for the Secrets and for peers that outlive their nodes; 0 means pollInterval

	nodes    chan []*kubernetes.Node // the latest list
	last     []string                // the targets last sent to the daemon
	everSeen map[string]bool         // names of nodes, present and past
	unsaved  bool                    // the cache lacks some of them
}

// Run watches until ctx ends.
func (w *Watch) Run(ctx context.Context) {
	w.Every = cmp.Or(w.Every, pollInterval)
	w.nodes = make(chan []*kubernetes.Node, 1)
	w.everSeen = w.Cache.nodes()
	var all sync.WaitGroup
	all.Go(func() { w.followNodes(ctx) })
	all.Go(func() { w.followPasswords(ctx) })
	w.reconcile(ctx)
	all.Wait()
}

// followNodes keeps the latest list of nodes in the channel.
func (w *Watch) followNodes(ctx context.Context) {
	known := map[kubernetes.Key]*kubernetes.Node{}
	feed := client.Feed[*kubernetes.Node]{
		Client: w.Cluster.Client, Path: "/api/v1/nodes",
		OnUpdate: func(u client.Update[*kubernetes.Node]) {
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
		OnError: func(err error) {
			noteRefusal(w.Log, err, "cannot watch the cluster's nodes, so weave does not learn of new and deleted ones")
			if unavailable(err) {
				w.Log.Warn("cannot reach the API server; keeping the last known state", "err", err)
			} else if err == nil {
				w.Log.Info("the API server is reachable again")
			}
		},
	}
	feed.Run(ctx)
}

// reconcile sends the daemon its peers and removes peers that are permanently gone.
func (w *Watch) reconcile(ctx context.Context) {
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
		w.note(ctx, w.remember(nodes), "cannot save the names of nodes; after a restart, the addresses of deleted nodes may not be reclaimed")
		w.note(ctx, w.connect(ctx, nodes), "cannot pass all nodes to the daemon, so it may not connect to them")
		w.note(ctx, w.reclaim(ctx, nodes), "cannot reclaim the addresses of a deleted node")
	}
}

// note records the result of a step that each poll repeats.
func (w *Watch) note(ctx context.Context, err error, text string) {
	if ctx.Err() == nil {
		failure.Note(w.Log, err, text)
	}
}

// remember adds the names of nodes to those ever seen, and saves them.
func (w *Watch) remember(nodes []*kubernetes.Node) error {
	for _, n := range nodes {
		w.unsaved = w.unsaved || !w.everSeen[n.Name]
		w.everSeen[n.Name] = true
	}
	if !w.unsaved {
		return nil
	}
	err := w.Cache.save(nodesFile, w.everSeen)
	w.unsaved = err != nil
	return err
}

func (w *Watch) connect(ctx context.Context, nodes []*kubernetes.Node) error {
	now := targets(nodes, w.Cluster.Node)
	if w.last != nil && slices.Equal(now, w.last) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := apiclient.Do(ctx, w.Daemon, api.Connect, api.Targets{Peers: now, Replace: true}); err != nil {
		return err
	}
	w.Log.Info("nodes of the cluster", "others", now)
	w.last = now
	return nil
}

// reclaim takes over the addresses of deleted nodes. The daemons agree on one successor for each.
func (w *Watch) reclaim(ctx context.Context, nodes []*kubernetes.Node) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	owners, err := w.owners(ctx)
	if err != nil {
		return err
	}
	var errs []error
	for _, o := range gone(owners, w.everSeen, nodes) {
		if !wait.Sleep(ctx, rand.N(min(reclaimSpread, w.Every))) {
			return ctx.Err()
		}
		text, err := apiclient.Text(ctx, w.Daemon, api.RemovePeer, api.PeerRef{Peer: o.Peer})
		if err != nil {
			errs = append(errs, fmt.Errorf("%s(%s): %w", o.Peer, o.Nickname, err))
			continue
		}
		w.Log.Info("a node is gone", "node", o.Nickname, "result", text)
	}
	return errors.Join(errs...)
}

// owners returns the peers that own addresses.
func (w *Watch) owners(ctx context.Context) ([]owner, error) {
	report, err := apiclient.Get(ctx, w.Daemon, api.GetReport)
	if err != nil || report.IPAM == nil {
		return nil, err
	}
	var out []owner
	for _, e := range report.IPAM.Entries {
		o := owner{e.Peer, e.Nickname, e.IsKnownPeer || e.Peer == report.Router.Name}
		if !slices.Contains(out, o) {
			out = append(out, o)
		}
	}
	return out, nil
}

// owner is a host that owns addresses.
type owner struct {
	Peer, Nickname string
	Reachable      bool
}

// gone returns the owners whose nodes were deleted, or were reinstalled and have returned as another peer. It skips hosts that never were
// nodes, because the add-on did not connect them.
func gone(owners []owner, everSeen map[string]bool, nodes []*kubernetes.Node) []owner {
	isNode := map[string]bool{}
	for _, n := range nodes {
		isNode[n.Name] = true
	}
	here := map[string]bool{}
	for _, o := range owners {
		here[o.Nickname] = here[o.Nickname] || o.Reachable
	}
	return slices.DeleteFunc(slices.Clone(owners), func(o owner) bool {
		if o.Reachable || !everSeen[o.Nickname] {
			return true
		}
		return isNode[o.Nickname] && !here[o.Nickname] // it is rebooting or partitioned
	})
}

// followPasswords makes the daemon accept the cluster's passwords in addition to its current ones. It retires the old ones once the other
// nodes accept the new ones too. It waits before that, because a daemon that has just started has yet to connect to those nodes.
func (w *Watch) followPasswords(ctx context.Context) {
	var want []string
	var since time.Time
	sent, settled := false, true
	for ; ctx.Err() == nil; wait.Sleep(ctx, w.Every) {
		now, err := w.Secrets.Read(ctx)
		if !unavailable(err) {
			w.note(ctx, err, "cannot read the cluster's password, so this node keeps its previous one, or stays open if it had none")
		}
		switch {
		case err != nil || slices.Equal(now, want):
		case len(now) == 0:
			want, settled = nil, true
			w.note(ctx, errors.New("restore the Secret, because new nodes cannot connect without it"), textNoPassword)
			w.note(ctx, nil, textUnapplied)
		default:
			w.note(ctx, nil, textNoPassword)
			want, since, sent, settled = now, time.Now(), false, false
		}
		if only := time.Since(since) > passwordsKept*w.Every; !settled && (only || !sent) {
			waiting, err := w.follow(ctx, want, only)
			sent = sent || err == nil
			settled = only && err == nil && len(waiting) == 0
		}
	}
}

// The texts of followPasswords' failures.
const (
	textNoPassword = "the Secret has no password any more; keeping the previous one, so that traffic stays encrypted"
	textUnapplied  = "cannot apply the Secret's password, so the previous one stays"
)

// passwordsKept is the minimum number of polls for which a password is still accepted after its removal from the Secret.
const passwordsKept = 6

func (w *Watch) follow(ctx context.Context, want []string, only bool) (waiting []string, err error) {
	call, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	waiting, err = apiclient.Call(call, w.Daemon, api.FollowPasswords, api.PasswordFile{Lines: want, Only: only})
	w.note(ctx, err, textUnapplied)
	return waiting, err
}
