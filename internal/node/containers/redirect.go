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

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/internal/textfile"
	"weave.example/weave/runtime"
)

// systemdResolv lists the upstream servers of systemd-resolved. Engines copy it if the host's resolv.conf names only the local stub.
const systemdResolv = "/run/systemd/resolve/resolv.conf"

// maxResolv is the number of bytes read from a container's resolv.conf at most.
const maxResolv = 64 << 10

// redirectDNS makes weave the first to get the queries of a running process or container. If that is impossible for a container, why
// explains it to the user.
func (cs *Containers) redirectDNS(ctx context.Context, p location) (why string, err error) {
	c := p.container
	if c == nil && p.target.Kind == runtime.ByPID {
		pid, _ := strconv.Atoi(p.target.Text) // Text is a number for ByPID
		c = &runtime.Container{Name: p.target.Text, PID: pid}
	}
	if c == nil {
		return "", nil
	}
	servers, why, ok := cs.resolversAt(*c, p.target)
	if !ok {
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

// usesNames reports whether a container with the record r is to get its answers from weave. Only Docker knows a swarm's names.
func (cs *Containers) usesNames(c runtime.Container, r record) bool {
	return !r.WithoutDNS && !cs.Cfg.Engines.WithoutDNS && !runtime.KeepsResolvers(c.Labels) && !cs.uses(c.ID, ports.Swarm)
}

// resolversAt returns the Resolvers for the namespace t of a running container, or false if they are to stay as they are.
func (cs *Containers) resolversAt(c runtime.Container, t runtime.Target) (servers []netip.Addr, why string, ok bool) {
	if !cs.Cfg.Names.ServesContainers() || runtime.KeepsResolvers(c.Labels) {
		return nil, "", false
	}
	own, err := readResolv(c.PID)
	if err != nil {
		cs.Log.Debug("a container's resolv.conf cannot be read", "container", c.Name, "err", err)
		return nil, "", false
	}
	servers, why = cs.resolversOf(c, own, cs.Ports.Redirected(t))
	return servers, why, len(servers) > 0 || !c.Shares() // the namespace may belong to another container, with other servers
}

// resolversOf returns the Resolvers of a container whose resolv.conf is own, and that had the Resolvers before.
//
// Weave's server answers in place of the servers that a container has inherited from the host. Other servers have names of their own, so
// they get a relay, which needs root. A plain process gets none, because the relay would keep its namespace alive for ever.
func (cs *Containers) resolversOf(c runtime.Container, own string, before []netip.Addr) (servers []netip.Addr, why string) {
	asked := runtime.Relayable(own)
	relays := cs.Bridge != nil && runtime.IsEngineID(c.ID)
	if relays && runtime.Relayed(asked) {
		return asked, ""
	}
	if !c.Shimmed() { // the proxy has added weave's server
		host := cs.hostResolvers()
		if !runtime.Relayed(before) { // the host may have moved to another network since
			for _, a := range before {
				host = append(host, "nameserver "+a.String())
			}
		}
		servers, why = runtime.Redirectable(own, host...)
	}
	if len(servers) == 0 && len(asked) > 0 && relays && c.Engine == config.EngineDocker && c.NetworkMode != "none" {
		return append(asked, runtime.Embedded()), "" // `docker network connect` may switch the container to that server
	}
	return servers, why
}

// relay implements ports.Ports.Relay.
func (cs *Containers) relay(t runtime.Target, servers []netip.Addr) (stop func(), err error) {
	client := names.Client{
		Target: t, Servers: servers,
		Stations: func(yield func(segment uint16, a netip.Addr) bool) {
			for _, p := range cs.Ports.Around(t) {
				if len(p.Addresses) > 0 && !yield(p.Segment, p.Addresses[0].Addr()) {
					return
				}
			}
		},
		Yields: func(name string) bool { return cs.local.has(cs.ownerOf(t), name) },
	}
	return cs.Names.Relay(client)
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
