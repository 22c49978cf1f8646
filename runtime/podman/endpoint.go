package podman

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
)

// RootEndpoint is the socket of the system's podman.socket unit.
const RootEndpoint = "unix:///run/podman/podman.sock"

// UserEndpoint returns the socket of a user's podman.socket unit. runtimeDir is the user's XDG_RUNTIME_DIR.
func UserEndpoint(runtimeDir string) string {
	return "unix://" + filepath.Join(runtimeDir, "podman", "podman.sock")
}

// DefaultEndpoint returns the socket of the current user's service.
func DefaultEndpoint() string {
	if os.Geteuid() == 0 {
		return RootEndpoint
	}
	return UserEndpoint(cmp.Or(os.Getenv("XDG_RUNTIME_DIR"), fmt.Sprintf("/run/user/%d", os.Geteuid())))
}

// NoService returns advice for a user who names the container ref while the service is down.
func NoService(endpoint, ref string, rootless bool) string {
	start := "systemctl enable --now podman.socket"
	if rootless {
		start = "systemctl --user enable --now podman.socket"
	}
	if _, err := os.Stat("/run/systemd/system"); err != nil { // sd_booted(3)
		start = "podman system service --time 0 " + endpoint + " &"
	}
	return fmt.Sprintf("Podman's service does not answer at %s: start it with '%s', or give the pid that 'podman inspect -f {{.State.Pid}} %s' prints",
		endpoint, start, ref)
}
