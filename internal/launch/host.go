package launch

import (
	"context"
	"log/slog"
	"strings"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/view/console"
)

// A Host starts, stops and finds the daemon of one pair of directories. It reports to the user on its Streams.
type Host struct {
	console.Streams
	Dirs   Dirs
	Podman Podman

	// RunNode and ResetNode are node.Run and node.Reset, which tests replace.
	RunNode   func(ctx context.Context, cfg config.Config) error
	ResetNode func(ctx context.Context, stateDir, runDir string, rootless bool) error
}

// Podman is what a launch and a reset do in Podman. Package podman implements it.
type Podman interface {
	// Prepare sets Podman up for the running daemon, and returns the line that says how containers join, or "".
	Prepare(ctx context.Context, engines config.EngineConfig, subnet string, unit, hint bool) string
	// KeepNetwork restores the default network whenever Podman deletes it, until ctx ends.
	KeepNetwork(ctx context.Context, cfg config.Config, log *slog.Logger)
	// Reset removes what Prepare created.
	Reset(ctx context.Context)
}

// Client returns a client for the daemon. The daemon's warnings go to standard error.
func (h *Host) Client() *client.Client { return h.Dirs.NewClient(h.Streams) }

// IsAbsent reports whether the daemon lacks an operation, or the subject of a request.
func IsAbsent(err error) bool {
	kind := api.KindOf(err)
	return kind == api.KindNotFound || kind == api.KindUnsupported
}

// Running reports whether a daemon answers, even if it is not ready yet.
func (h *Host) Running(ctx context.Context) bool {
	_, err := client.Get(ctx, h.Client(), api.GetInstance)
	return err == nil
}

// versionTimeout limits how long a daemon that hangs can delay a command.
const versionTimeout = time.Second

// RefuseOutdated fails if the running daemon is older than api.OldestVersion. Such a daemon may ignore parts of a request.
func (h *Host) RefuseOutdated(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, versionTimeout)
	defer cancel()
	version, _ := h.Client().Version(ctx) // the command's own request reports a failure
	if api.IsOutdated(version) {
		return api.Outdated("the running daemon, " + version + ",")
	}
	return nil
}

// answers reports whether the daemon with the given instance ID is ready.
func (h *Host) answers(ctx context.Context, instance string) bool {
	running, err := client.Get(ctx, h.Client(), api.GetInstance)
	if err != nil || running != instance {
		return false
	}
	_, err = client.Text(ctx, h.Client(), api.GetSummary, api.None{})
	return err == nil
}

// Report returns the report of the running daemon.
func (h *Host) Report(ctx context.Context) (report api.Report, ok bool) {
	report, err := client.Get(ctx, h.Client(), api.GetReport)
	return report, err == nil
}

const waitReasonTimeout = time.Second

// WaitReason returns what the daemon's pending requests wait for, prefixed by ": ", or "" if that is unknown.
func (h *Host) WaitReason(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, waitReasonTimeout)
	defer cancel()
	reasons, _ := client.Get(ctx, h.Client(), api.GetWaiting)
	if len(reasons) == 0 {
		return ""
	}
	return ": " + strings.Join(reasons, "; ")
}
