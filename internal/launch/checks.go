package launch

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/runtime/sandbox"
)

// CheckHost creates the directories, and warns of settings of the host that limit a daemon without root.
func (h *Host) CheckHost(ctx context.Context, cfg config.Config) error {
	if err := h.Dirs.Prepare(); err != nil {
		return err
	}
	h.warnRuntimeDir()
	h.warnRootsDocker(ctx, cfg.Engines.Docker)
	if cfg.Rootless {
		if err := sandbox.Restricted(); err != nil {
			h.Warn("%v", err)
		}
	}
	return nil
}

// resolveTimeout limits how long launch waits for the names of peers to resolve.
const resolveTimeout = 2 * time.Second

// Unresolved returns an error for each peer whose name does not resolve. The name may be wrong, or the host is booting and has no name
// server yet. The timeout is short, because the daemon resolves names again for each attempt.
func Unresolved(ctx context.Context, peers []string) []error {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	errs := make([]error, len(peers))
	var lookups sync.WaitGroup
	for i, peer := range peers {
		if peer == "true" || peer == "false" {
			errs[i] = fmt.Errorf("%s counts as a peer: a switch takes its value after =, as in --no-dns=%[1]s", peer)
			continue
		}
		lookups.Go(func() { errs[i] = api.CheckTarget(ctx, net.DefaultResolver, peer) })
	}
	lookups.Wait()
	return slices.DeleteFunc(errs, func(err error) bool { return err == nil })
}
