package migrate

import (
	"context"
	"errors"
	"os"
	"time"

	vnl "github.com/vishvananda/netlink"

	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime/docker"
	"weave.example/weave/runtime/netlink"
)

// detectTimeout limits how long the search for Weave Net delays a launch.
const detectTimeout = 2 * time.Second

const takeOver = "'weave migrate' takes it over, and containers keep running. See 'weave migrate --dry-run'"

var (
	errRunning     = errors.New("this host runs Weave Net: " + takeOver)
	errStopped     = errors.New("this host has a stopped Weave Net: " + takeOver)
	errInterrupted = errors.New("this host is between Weave Net and weave: run 'weave migrate' or 'weave migrate --back'")
	errGateway     = errors.New("this host is the gateway to Weave Net: 'weave migrate' takes it over, and 'weave migrate --back' leaves it to Weave Net. " +
		"If weave is down, 'weave migrate --gateway' launches it")
)

// Obstacle returns an error if the host's bridge belongs to Weave Net, so that weave must neither change nor remove it. endpoint is
// Docker's, or "".
func Obstacle(ctx context.Context, dirs launch.Dirs, endpoint string) error {
	if os.Geteuid() != 0 {
		return nil
	}
	j, err := readJournal(dirs.State)
	if err != nil {
		j = &journal{} // a damaged file must not keep a host that has moved from booting
	}
	switch j.Phase {
	case bridging:
		return errGateway
	case moving, returning:
		return errInterrupted
	}
	ctx, cancel := context.WithTimeout(ctx, detectTimeout)
	defer cancel()
	bridge, err := vnl.LinkByName(config.BridgeName)
	wired := uplinked() || err == nil && bridge.Type() == "openvswitch"
	if wired {
		if _, err := defaultRouter.report(ctx); err == nil {
			return errRunning
		}
	}
	// A host that has been launched on what Weave Net had left must still start.
	settled := j.Phase != returned && (j.Phase == moved || dirs.Launched() || netlink.HasLink(dataplane.TapName))
	var in *installation
	if engine, err := docker.Open(config.EngineDocker, endpoint); err == nil && endpoint != "" && (wired || !settled) {
		defer engine.Close()
		in, _ = findInstallation(ctx, engine) // Docker may be down
	}
	switch {
	case in != nil && in.runs():
		return errRunning
	case !settled && (in != nil || wired || j.Phase == returned):
		return errStopped
	}
	return nil
}

// bootTimeout is less than the 90 s that systemd allows a start.
const bootTimeout = 85 * time.Second

// AwaitRouter gives Docker time to start Weave Net on a gateway. If weave's unit failed instead, so would the units that require it.
func AwaitRouter(ctx context.Context, dirs launch.Dirs) {
	ctx, cancel := context.WithTimeout(ctx, bootTimeout)
	defer cancel()
	if j, err := readJournal(dirs.State); err == nil && j.Phase == bridging {
		wait.Until(ctx, pollInterval, uplinked)
	}
}

// CheckLaunch is like Obstacle, but allows the launches of a migration.
func CheckLaunch(ctx context.Context, dirs launch.Dirs, cfg config.Config) error {
	if j, err := readJournal(dirs.State); err == nil && cfg.Name == j.Snapshot.Router.Name {
		switch asGateway := cfg.Port == j.Snapshot.gatewayPort(); {
		case j.Phase == bridging && asGateway && !uplinked(): // Weave Net refuses a bridge that it has not created
			return errors.New("this host is the gateway to Weave Net, which has to start first: docker start weave")
		case j.Phase == bridging && asGateway && captures(), j.Phase == moving && !asGateway && !uplinked():
			return nil
		}
	}
	return Obstacle(ctx, dirs, cfg.Engines.Docker)
}

// CheckFinished returns an error if the host can still return. Until then, a reset or the removal of a peer passes on addresses that Weave
// Net has saved as its own.
func CheckFinished(dirs launch.Dirs) error {
	if j, err := readJournal(dirs.State); err == nil && j.Phase == moved && j.Router != "" { // a cluster's node has no way back
		return errors.New("this host can still return to Weave Net, which would give out the same addresses: " +
			"first move all hosts, and run 'weave migrate --finish'")
	}
	return nil
}

// CheckContainers returns an error if the host is the gateway, whose daemon knows no containers.
func CheckContainers(dirs launch.Dirs) error {
	if j, err := readJournal(dirs.State); err == nil && j.Phase == bridging {
		return errors.New("this host is the gateway, so its containers and names still belong to Weave Net: " +
			"use Weave Net's script until you run 'weave migrate' here")
	}
	return nil
}

// IsGateway reports whether an error of Obstacle says that the host is the gateway, which is no fault.
func IsGateway(err error) bool { return errors.Is(err, errGateway) }
