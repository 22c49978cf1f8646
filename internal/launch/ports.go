package launch

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/util/wait"
)

// Another daemon on this machine may use the default ports. All ports of one daemon lie within config.PortStep of each other.
const (
	portTries = 100
	// portTimeout is how long a killed daemon may take to release its port.
	portTimeout = 3 * time.Second
)

// ChoosePort returns the port for a launch without --port. usual is the port of the last launch, which other hosts may know, or else the
// default. If that is taken, port is the next free one.
func ChoosePort(ctx context.Context, d Dirs, host netip.Addr) (port, usual int) {
	usual = config.DefaultPort
	if text, err := os.ReadFile(d.portPath()); err == nil {
		if was, err := strconv.Atoi(strings.TrimSpace(string(text))); err == nil && was > 0 && was < 65535 {
			usual = was
		}
	}
	// Other hosts know this one by its port, so the port must not change just because the previous daemon is still exiting.
	limited, cancel := context.WithTimeout(ctx, portTimeout)
	defer cancel()
	if d.Launched() && wait.Until(limited, PollInterval, func() bool { return config.PortFree(limited, host, usual) }) {
		return usual, usual
	}
	for port := usual; port < usual+config.PortStep*portTries && port < 65535; port += config.PortStep {
		if config.PortFree(ctx, host, port) {
			return port, usual
		}
	}
	return usual, usual // the daemon reports the error
}

// regainPort gives a daemon its lost port back if that is free.
func regainPort(ctx context.Context, cfg *config.Config) {
	syscall.ForkLock.RLock() // a new child would hold the trial's sockets until it executes its program
	defer syscall.ForkLock.RUnlock()
	if cfg.LostPort != 0 && config.PortFree(ctx, cfg.Host, cfg.LostPort) {
		cfg.Port = cfg.LostPort
		cfg.LostPort = 0
	}
}

const textPortUnsaved = "cannot save the port, so the next launch may choose another"

// hasMoved reports whether the launch had to choose a port other than the default, and keeps it.
func hasMoved(cfg config.Config) bool {
	return cfg.PortFound && cfg.LostPort == 0 && cfg.Port != config.DefaultPort
}

// notePort tells the user of such a port, or of one that stands in for a lost one.
func (h *Host) notePort(cfg config.Config) {
	if cfg.LostPort != 0 {
		h.Warn("another program has port %d: weave has port %d until that is free again", cfg.LostPort, cfg.Port)
	}
	if hasMoved(cfg) {
		fmt.Fprintf(h.Stderr, "this weave has port %d, as another has or had port %d here: others connect to HOST:%[1]d\n", cfg.Port, config.DefaultPort)
	}
}

// savePort saves such a port for the next launch without --port.
func (d Dirs) savePort(cfg config.Config) error {
	if !hasMoved(cfg) {
		return nil
	}
	return d.Explain(fileutil.Replace(d.portPath(), strconv.Itoa(cfg.Port)+"\n", 0o600))
}

// keepPort is savePort for the daemon. After a failure it tries again in the background, until ctx ends.
func (h *Host) keepPort(ctx context.Context, cfg config.Config, log *slog.Logger) {
	_ = failure.Try(ctx, log, func() error { return h.Dirs.savePort(cfg) }, textPortUnsaved)
}

func (d Dirs) portPath() string { return filepath.Join(d.State, "weave.port") }

// DefaultNickname returns the host name. A daemon at another port than the default shares its host, so its nickname also has the user's
// name, unless that is root. If WEAVE_STATE_DIR is set, as for a user's second daemon, it also has the port.
func DefaultNickname(port int) (string, error) {
	name, err := os.Hostname()
	if err != nil {
		return "", fmt.Errorf("cannot tell the host's name: %w: give --nickname", err)
	}
	if port == config.DefaultPort {
		return name, nil
	}
	if uid := os.Geteuid(); uid != 0 {
		who := strconv.Itoa(uid)
		if u, err := user.Current(); err == nil && u.Username != "" {
			who = u.Username
		}
		name = who + "@" + name
	}
	if os.Getenv("WEAVE_STATE_DIR") != "" {
		name += ":" + strconv.Itoa(port)
	}
	return name, nil
}
