package containers

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"syscall"

	"weave.example/weave/internal/textfile"
	"weave.example/weave/runtime"
)

// systemdResolv lists the upstream servers of systemd-resolved. Engines copy it if the host's resolv.conf names only the local stub.
const systemdResolv = "/run/systemd/resolve/resolv.conf"

// maxResolv is the number of bytes read from a container's resolv.conf at most.
const maxResolv = 64 << 10

// redirectDNS redirects queries for the host's name servers to weave, in a process or a container that was created without weave. If that
// is impossible for a container, why explains it to the user.
func (cs *Containers) redirectDNS(ctx context.Context, p location) (why string, err error) {
	c := p.container
	if c == nil && p.target.Kind == runtime.ByPID {
		pid, _ := strconv.Atoi(p.target.Text) // Text is a number for ByPID
		c = &runtime.Container{Name: p.target.Text, PID: pid}
	}
	if c == nil || !cs.Cfg.Names.ServesContainers() || c.Shimmed() || c.Labels[runtime.LabelDNS] == "false" {
		return "", nil
	}
	own, err := readResolv(c.PID)
	if err != nil {
		cs.Log.Debug("a container's resolv.conf cannot be read", "container", c.Name, "err", err)
		return "", nil
	}
	var before []string
	for _, a := range cs.Ports.Redirected(p.target) { // the host may have moved to another network since
		before = append(before, "nameserver "+a.String())
	}
	servers, why := cs.redirectable(own, cs.onlyHere(*c), before...)
	if len(servers) == 0 && c.Shares() { // the namespace belongs to another container, which may use other servers
		return "", nil
	}
	warnings, err := cs.Ports.RedirectDNS(ctx, p.target, servers)
	if why != "" && p.container == nil {
		return "", err
	}
	if why != "" {
		return fmt.Sprintf("%s %s: %s", c.Name, runtime.NamesUnknown, why), err
	}
	for _, w := range warnings {
		if strings.Contains(w, runtime.NamesUnknown) {
			why = w
		}
	}
	return why, err
}

// redirectable returns the name servers in a container's resolv.conf that weave can answer for. Docker's embedded server qualifies only if
// all of the container's networks are weave's; otherwise the container would lose names that only Docker knows.
func (cs *Containers) redirectable(own string, onlyHere bool, before ...string) (servers []netip.Addr, why string) {
	servers, why = runtime.Redirectable(own, append(cs.hostResolvers(), before...)...)
	if why == runtime.AsksHost && onlyHere {
		return []netip.Addr{runtime.Embedded()}, ""
	}
	return servers, why
}

// hostResolvers returns the contents of the files from which engines copy a container's resolv.conf.
func (cs *Containers) hostResolvers() []string {
	var host []string
	for _, path := range []string{cs.Cfg.Names.ResolvConf, systemdResolv} {
		if text, err := os.ReadFile(path); err == nil {
			decoded, _ := textfile.Decode(text)
			host = append(host, decoded)
		}
	}
	return host
}

// readResolv reads the resolv.conf that a process sees. The container controls the file's type and any symbolic links, so neither is
// trusted.
func readResolv(pid int) (string, error) {
	root, err := os.OpenRoot("/proc/" + strconv.Itoa(pid) + "/root")
	if err != nil {
		return "", err
	}
	defer root.Close()
	f, err := root.OpenFile("etc/resolv.conf", os.O_RDONLY|syscall.O_NONBLOCK|syscall.O_NOCTTY, 0)
	if err != nil {
		return "", err
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return "", fmt.Errorf("it is not a regular file (%w)", err)
	}
	text, err := io.ReadAll(io.LimitReader(f, maxResolv))
	decoded, _ := textfile.Decode(text)
	return decoded, err
}
