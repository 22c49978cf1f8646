package launch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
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

// ChoosePort returns the port for a launch without --port. It starts with the port of the last launch, which other hosts may know, or else
// with the default. If that is taken, it returns the next free port.
func ChoosePort(ctx context.Context, d Dirs, host netip.Addr) int {
	first := config.DefaultPort
	if text, err := os.ReadFile(d.portPath()); err == nil {
		if was, err := strconv.Atoi(strings.TrimSpace(string(text))); err == nil && was > 0 && was < 65535 {
			first = was
		}
	}
	// Other hosts know this one by its port, so the port must not change just because the previous daemon is still exiting.
	limited, cancel := context.WithTimeout(ctx, portTimeout)
	defer cancel()
	if d.Launched() && wait.Until(limited, PollInterval, func() bool { return PortFree(limited, host, first) }) {
		return first
	}
	for port := first; port < first+config.PortStep*portTries && port < 65535; port += config.PortStep {
		if PortFree(ctx, host, port) {
			return port
		}
	}
	return first // the daemon reports the error
}

// PortFree reports whether a port is free for both TCP and UDP.
func PortFree(ctx context.Context, host netip.Addr, port int) bool {
	at := net.JoinHostPort("", strconv.Itoa(port))
	if host.IsValid() {
		at = net.JoinHostPort(host.String(), strconv.Itoa(port))
	}
	var config net.ListenConfig
	stream, err := config.Listen(ctx, "tcp", at)
	if errors.Is(err, syscall.EADDRINUSE) {
		return false
	}
	if err == nil {
		stream.Close()
	}
	packets, err := config.ListenPacket(ctx, "udp", at)
	if errors.Is(err, syscall.EADDRINUSE) {
		return false
	}
	if err == nil {
		packets.Close()
	}
	return true // another port would not avoid any other error
}

const textPortUnsaved = "cannot save the port, so the next launch may choose another"

// hasMoved reports whether the launch had to choose a port other than the default.
func hasMoved(cfg config.Config) bool { return cfg.PortFound && cfg.Port != config.DefaultPort }

// notePort tells the user of such a port.
func (h *Host) notePort(cfg config.Config) {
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
