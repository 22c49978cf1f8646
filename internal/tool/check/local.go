package check

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	vnl "github.com/vishvananda/netlink"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/runtime/netlink/fastdp"
	"weave.example/weave/runtime/netlink/netns"
)

// ports checks that the daemon's ports are free, unless it is running.
func ports(ctx context.Context, asked Options) []Finding {
	const topic = "ports"
	if asked.Running {
		return fine(topic, fmt.Sprintf("weave runs, and has port %d", asked.Port))
	}
	var config net.ListenConfig
	var found []Finding
	try := func(network, at, remedy, level string) {
		var c io.Closer
		var err error
		if network == "tcp" {
			c, err = config.Listen(ctx, network, at)
		} else {
			c, err = config.ListenPacket(ctx, network, at)
		}
		if err == nil {
			c.Close()
			return
		}
		_, port, _ := net.SplitHostPort(at)
		why := err.Error()
		if errors.Is(err, syscall.EADDRINUSE) {
			why = "another program has it ('ss -lnp' shows which)"
		}
		found = append(found, Finding{level, topic, fmt.Sprintf("%s port %s: %s: %s", strings.ToUpper(network), port, why, remedy)})
	}
	networks := []string{"tcp", "udp", "udp"}
	all := fmt.Sprintf("TCP and UDP %d and UDP %d are free", asked.Port, asked.Port+1)
	if keepsKernelPath(asked.Left, asked.Port+1) {
		networks = networks[:2]
		all = fmt.Sprintf("TCP and UDP %d are free, and weave's kernel path has UDP %d", asked.Port, asked.Port+1)
	}
	for i, network := range networks {
		try(network, ":"+strconv.Itoa(asked.Port+i/2), "stop it, or launch with --port", Problem)
	}
	for _, at := range asked.Loopback {
		try("tcp", at, "'weave launch' will choose another port", Warning)
	}
	if found == nil {
		return fine(topic, all)
	}
	return found
}

// keepsKernelPath reports whether a UDP port belongs to the VXLAN devices that a stopped daemon has left for the next.
func keepsKernelPath(bridge string, port int) bool {
	links, _ := netns.Retry(vnl.LinkList) // without them, the port counts as another program's
	return slices.ContainsFunc(links, func(l vnl.Link) bool {
		device, isVXLAN := l.(*vnl.Vxlan)
		return isVXLAN && device.Port == port && device.Flags&net.FlagUp != 0 && strings.HasPrefix(device.Name, fastdp.DevicePrefix(bridge))
	})
}

// overlaps checks the address range against the host's routes.
func overlaps(ctx context.Context, asked Options) []Finding {
	const topic = "addresses"
	if !asked.Range.IsValid() {
		return fine(topic, "none are allocated")
	}
	route, err := config.OverlappingRoute(asked.Range)
	switch {
	case err != nil:
		return warning(topic, fmt.Sprintf("cannot read the host's routes; the range may overlap them: %v", err))
	case route != "" && asked.Chosen && netip.MustParsePrefix(route).Bits() <= asked.Range.Bits():
		return fine(topic, fmt.Sprintf("%s was chosen, and is within this host's route to %s", asked.Range, route))
	case route != "" && asked.Running:
		return problem(topic, fmt.Sprintf("this host's route to %s overlaps the range %s: 'weave status' says what to do", route, asked.Range))
	case route != "":
		return problem(topic, fmt.Sprintf("this host's route to %s overlaps the range %s: launch all hosts with another --ipalloc-range", route, asked.Range))
	}
	if asked.Fresh {
		if text := Needed(ctx, asked); text != "" {
			return warning(topic, text)
		}
	}
	return fine(topic, fmt.Sprintf("%s overlaps no route of this host", asked.Range))
}

const engineTime = 3 * time.Second

// engines checks the versions of the local container engines.
func engines(ctx context.Context, asked Options) []Finding {
	var found []Finding
	for _, e := range config.Engines {
		name, path := e.Name, asked.Engines[e.Name]
		if _, err := os.Stat(path); path == "" || errors.Is(err, os.ErrNotExist) {
			continue
		}
		version, err := versionOf(ctx, path)
		switch {
		case errors.Is(err, os.ErrPermission):
			found = append(found, Finding{Warning, name, fmt.Sprintf("this user may not use %s, so weave cannot attach the engine's containers automatically", path)})
		case err != nil:
			found = append(found, Finding{Warning, name, fmt.Sprintf("it does not answer at %s: start it, or launch with --runtime=none", path)})
		case older(version, e.Oldest):
			found = append(found, Finding{Problem, name, fmt.Sprintf("version %s is too old: install %d.%d or later", version, e.Oldest[0], e.Oldest[1])})
		default:
			found = append(found, Finding{Fine, name, "version " + version})
		}
	}
	if found == nil {
		return fine("engines", "neither Docker nor Podman's service runs here; 'weave attach' joins any namespace, 'weave launch --runtime=podman' Podman's containers")
	}
	return found
}

func versionOf(ctx context.Context, path string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, engineTime)
	defer cancel()
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", path)
	}}
	defer transport.CloseIdleConnections()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://engine/version", nil)
	if err != nil {
		return "", err
	}
	resp, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	var reply struct{ Version string }
	if err := json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(&reply); err != nil || reply.Version == "" {
		return "", errors.Join(err, errors.New("no version"))
	}
	return reply.Version, nil
}

// older reports whether a version's major and minor numbers are below than. It returns false if it cannot parse them.
func older(version string, than [2]int) bool {
	var major, minor int
	_, err := fmt.Sscanf(version, "%d.%d", &major, &minor)
	return err == nil && slices.Compare([]int{major, minor}, than[:]) < 0
}
