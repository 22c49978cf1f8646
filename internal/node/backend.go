package node

import (
	"context"
	"errors"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/containers"
	"weave.example/weave/internal/node/expose"
	"weave.example/weave/internal/node/links"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/netlink"
)

// backends returns the implementations of the API's interfaces.
func (n *node) backends() api.Backends {
	b := api.Backends{
		Reporter: n, Peers: n, Attacher: n, Lifecycle: n, States: n, Members: n.mesh, Secrets: passwords{n.secrets, n.clients}, Inviter: n.secrets,
		Hooks: n.engines, Networks: n.podman, Endpoints: n.endpoints, Exposer: n.exposure, Services: n.exposure.Services,
		Clients: n.clients, Policies: n.policy, Pods: awaitPods{n.pods}, Metrics: n.metricsHandler(),
		Surveyor: n.survey, Capturer: n.captures, Tracer: n.traces, AllHosts: n.allHosts,
	}
	if n.pods != nil {
		b.Policies = bothPolicies{n.policy, n.pods}
	}
	if n.ipam != nil {
		b.Holders, b.Space = n.ipam, space{n.ipam, n.names}
		b.Secrets = withWarnings{b.Secrets, n.ipam.Warnings}
	}
	if n.names != nil {
		b.Names = nameServer{n.containers, n.names, n.exposure}
	}
	if n.proxy != nil {
		b.Proxies = n.proxy
	}
	return b
}

// withWarnings adds to the warnings for launch.
type withWarnings struct {
	api.Secrets
	more []string
}

func (w withWarnings) LaunchWarnings(ctx context.Context) []string {
	return append(w.Secrets.LaunchWarnings(ctx), w.more...)
}

// Connect implements api.Peers.
func (n *node) Connect(ctx context.Context, targets []string, replace bool) error {
	if err := n.mesh.Submit(ctx, peer.Rejoin{}); err != nil {
		return err
	}
	return n.mesh.Apply(ctx, peer.Connect{Targets: targets, Replace: replace})
}

// Forget implements api.Peers.
func (n *node) Forget(ctx context.Context, targets []string) error {
	return n.mesh.Submit(ctx, peer.Forget{Targets: targets})
}

// Attach implements api.Attacher.
func (n *node) Attach(ctx context.Context, req api.AttachRequest) (api.AttachReply, error) {
	if req.Network != 0 {
		return n.attachSegment(ctx, req)
	}
	return n.containers.Attach(ctx, req)
}

// Detach implements api.Attacher.
func (n *node) Detach(ctx context.Context, req api.AttachRequest) (api.AttachReply, error) {
	if req.Network != 0 {
		return n.detachSegment(ctx, req)
	}
	return n.containers.Detach(ctx, req)
}

// Containers implements api.Attacher. The list includes the host's own entry.
func (n *node) Containers(ctx context.Context, names []string) ([]api.Container, error) {
	if len(names) == 0 {
		return append(n.exposure.Shown(), n.containers.ShowAll()...), nil
	}
	var out []api.Container
	for _, name := range names {
		if name == expose.OwnerID {
			out = append(out, slices.DeleteFunc(n.exposure.Shown(), func(c api.Container) bool { return len(c.Addresses) == 0 })...)
			continue
		}
		shown, err := n.containers.Show(ctx, name)
		if err != nil {
			return nil, err
		}
		out = append(out, shown...)
	}
	return out, nil
}

// nameServer implements api.Names.
type nameServer struct {
	*containers.Containers // adds and removes names
	*names.Loop            // reports the name server's address
	exposure               *expose.Exposure
}

// Lookup implements api.Names.
func (s nameServer) Lookup(ctx context.Context, name string) ([]netip.Addr, bool) {
	return s.exposure.Lookup(ctx, name)
}

// space implements api.Space.
type space struct {
	api.Space
	names *names.Loop
}

// Settle also drops the names of a peer that it removes.
func (s space) Settle(ctx context.Context, what any) (string, error) {
	text, err := s.Space.Settle(ctx, what)
	if r, ok := what.(api.RemovePeer); ok && err == nil {
		s.names.Dismiss(ctx, r.Peer)
	}
	return text, err
}

// Stop implements api.Lifecycle.
func (n *node) Stop() { n.stop() }

// Reset implements api.Lifecycle. It removes weave's interfaces and rules at once. The API server then stops the daemon, which removes the
// state file as it exits.
func (n *node) Reset(ctx context.Context) error {
	n.resetting.Store(true)
	n.names.Leave(ctx)
	n.ports.StopIntercepting()
	if n.bridge == nil {
		n.ports.RemoveSegments()
	}
	return n.host.Reset()
}

// Reset removes the interfaces, rules, state file and socket of a daemon that is not running. It is no error if nothing is there.
func Reset(ctx context.Context, stateDir, runDir string, rootless bool) error {
	state := config.Paths{State: stateDir}.Store()
	var left error // a container that refuses must not keep the user from a reset
	if rootless {
		left = removeTaps(ctx, state)
	} else if err := resetHost(links.NamesOf(stateDir), config.Paths{Run: runDir}); err != nil {
		return err
	}
	if err := store.Remove(state); err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(runDir, api.SocketName)); !os.IsNotExist(err) {
		return errors.Join(left, err)
	}
	return left
}

func resetHost(names links.Names, paths config.Paths) error {
	h, err := netlink.Open(netlink.Config{Bridge: names.Bridge, Uplink: names.Tap, Tunnels: paths.Tunnels(), Segments: paths.Segments()}, nil)
	if err != nil {
		return err
	}
	defer h.Close()
	return h.Reset()
}

var errRestored = errors.New("weave starts again, with the restored state")

// IsRestored reports whether Run has ended because a backup waits to replace the state. The caller then calls Run again.
func IsRestored(err error) bool { return errors.Is(err, errRestored) }

// Backup implements api.States.
func (n *node) Backup(w io.Writer) error { return n.store.Backup(w) }

// Restart implements api.States.
func (n *node) Restart() error {
	if !store.RestorePending(n.cfg.Paths.Store()) {
		return api.BadRequest("no state waits to take the place of the present one: use 'weave restore'")
	}
	n.restoring.Store(true)
	n.stop()
	return nil
}

// Backup writes a copy of the state file to w. It is for a daemon that is not running.
func Backup(stateDir string, w io.Writer) error {
	return store.BackupFile(config.Paths{State: stateDir}.Store(), w)
}

// Restore stages a backup, which replaces the state file when the daemon next starts.
func Restore(stateDir string, backup io.Reader) error {
	return store.Restore(config.Paths{State: stateDir}.Store(), backup)
}
