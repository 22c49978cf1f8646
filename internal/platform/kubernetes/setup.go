package kubernetes

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/api"
	apiclient "weave.example/weave/internal/api/client"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime/kubernetes/client"
)

// CNIInstaller installs the CNI plugin once the daemon can serve pods.
type CNIInstaller struct {
	Daemon  *apiclient.Client
	Cluster *Cluster
	Probe   *Probe
	Log     *slog.Logger
	Install func() error // installs the plugin and its configuration; fails if another network's configuration takes precedence

	available bool // the node's condition NetworkUnavailable needs no further update
}

// peersTimeout bounds the wait for other nodes, because some may be down.
const peersTimeout = 10 * time.Second

// AwaitPeers waits until the daemon has count established connections, or until peersTimeout has passed.
func AwaitPeers(ctx context.Context, daemon *apiclient.Client, count int) {
	ctx, cancel := context.WithTimeout(ctx, peersTimeout)
	defer cancel()
	for ; ctx.Err() == nil; wait.Sleep(ctx, 100*time.Millisecond) {
		report, err := apiclient.Get(ctx, daemon, api.GetReport)
		established := slices.DeleteFunc(report.Router.Connections, func(c api.Connection) bool { return c.State != api.StateEstablished })
		if err == nil && len(established) >= count {
			return
		}
	}
}

// Run keeps the plugin and its configuration installed until ctx ends. It leaves them in place, because pods start and stop while weave
// restarts.
func (p *CNIInstaller) Run(ctx context.Context) {
	p.Probe.Set("cni", "the CNI plugin is not installed yet")
	for ; ctx.Err() == nil; wait.Sleep(ctx, pollInterval) {
		err := p.ensure(ctx)
		if ctx.Err() != nil {
			return
		}
		failure.Note(p.Log, err, "cannot install the CNI plugin; pods of this node get no network from weave")
		if err != nil {
			p.Probe.Set("cni", err.Error())
		} else if p.Probe.Set("cni", "") {
			p.Log.Info("pods of this node get their network from weave")
		}
	}
}

func (p *CNIInstaller) ensure(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	// The host's address is the pods' gateway, and lets the host reach them.
	if _, err := apiclient.Text(ctx, p.Daemon, api.Expose, api.ExposeRequest{}); err != nil {
		return fmt.Errorf("this node gets no address in the network: %w", err)
	}
	if err := p.Install(); err != nil {
		return err
	}
	if !p.available {
		err := p.Cluster.markAvailable(ctx)
		noteRefusal(p.Log, err, "cannot clear the node's condition NetworkUnavailable, so it may get no pods")
		p.available = err == nil
	}
	return nil
}

// markAvailable clears the node's condition NetworkUnavailable. Some clouds set it to keep pods off a node until its network is ready.
func (c *Cluster) markAvailable(ctx context.Context) error {
	const condition = "NetworkUnavailable"
	path := "/api/v1/nodes/" + c.Node
	for {
		var node struct {
			Metadata struct {
				ResourceVersion string `json:"resourceVersion"`
			} `json:"metadata"`
			Status struct {
				Conditions []map[string]any `json:"conditions"`
			} `json:"status"`
		}
		if err := c.Client.Get(ctx, path, &node); err != nil {
			return err
		}
		changed := false
		for _, is := range node.Status.Conditions {
			if is["type"] == condition && is["status"] == "True" {
				now := time.Now().UTC().Format(time.RFC3339)
				is["status"], is["reason"], is["message"], is["lastTransitionTime"], is["lastHeartbeatTime"] = "False", "WeaveIsUp", "weave runs on this node", now, now
				changed = true
			}
		}
		if !changed {
			return nil
		}
		err := c.Client.Patch(ctx, path+"/status", node, nil) // the patch replaces the whole list, so it carries the version that was read
		if !client.Is(err, http.StatusConflict) {
			return err
		}
	}
}

// sysctls is mounted read-only in unprivileged containers.
const sysctls = "/proc/sys"

// WritableSysctls makes /proc/sys writable for this process and its children. The daemon sets sysctls of the node and of pods.
func WritableSysctls() error {
	var fs unix.Statfs_t
	if err := unix.Statfs(sysctls, &fs); err != nil {
		return fmt.Errorf("%s: %w", sysctls, err)
	}
	if fs.Flags&unix.ST_RDONLY == 0 {
		return nil
	}
	const flags = unix.MS_REMOUNT | unix.MS_BIND | unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC
	if err := unix.Mount("", sysctls, "", flags, ""); err != nil {
		return fmt.Errorf("%s is read-only, and cannot be made writable (%w): the container needs CAP_SYS_ADMIN, and no AppArmor profile that forbids it", sysctls, err)
	}
	return nil
}
