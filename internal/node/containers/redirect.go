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

	"weave.example/weave/internal/node/ports"
	"weave.example/weave/internal/textfile"
	"weave.example/weave/runtime"
)

// systemdResolv has the servers of a host that runs systemd-resolved; engines copy it where the host's resolv.conf names that one only.
const systemdResolv = "/run/systemd/resolve/resolv.conf"

// maxResolv bounds what is read of a container's resolv.conf, bytes.
const maxResolv = 64 << 10

// redirectDNS has a container that an engine made without us, or a process, find our names: what it asks the host's name servers goes to
// ours. Where that cannot be for a container, it says why, for the user.
func (cs *Containers) redirectDNS(ctx context.Context, p place) (why string, err error) {
	c := p.container
	if c == nil && p.target.Kind == runtime.ByPID {
		pid, _ := strconv.Atoi(p.target.Text) // or it were none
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
	if len(servers) == 0 && c.Shares() { // the namespace is another's, who may ask others
		return "", nil
	}
	warnings, err := cs.Ports.Answer(ctx, p.target, servers)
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

// redirectable finds the name servers in a container's resolv.conf for which ours can answer. Docker's own is one of them if all networks of
// the container are ours: else it would lose names that only Docker knows.
func (cs *Containers) redirectable(own string, onlyHere bool, before ...string) (servers []netip.Addr, why string) {
	servers, why = runtime.Redirectable(own, append(cs.hostResolvers(), before...)...)
	if why == runtime.AsksHost && onlyHere {
		return []netip.Addr{runtime.Embedded()}, ""
	}
	return servers, why
}

// hostResolvers are the files that engines copy a container's resolv.conf from.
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

// joinStarted is joinContainer for a container whose engine has made all of it.
func (es *Engines) joinStarted(ctx context.Context, c runtime.Container) error {
	if r, known := es.cs.recall(c.ID); known && r.Name != c.Name { // no daemon may have seen the event
		es.cs.followRename(ctx, es.cs.engine(c.Engine), c.ID, r.Name)
	}
	if err := es.cs.knowEndpoints(ctx, c); err != nil {
		return err
	}
	if err := es.joinContainer(ctx, c, false); err != nil {
		return err
	}
	if r, attached := es.cs.recall(c.ID); !attached || r.WithoutDNS || c.Shimmed() || es.cs.uses(c.ID, ports.Swarm) || es.cs.Cfg.Engines.WithoutDNS {
		return nil
	}
	p, err := es.cs.placeOf(ctx, c)
	var why string
	if err == nil {
		why, err = es.cs.redirectDNS(ctx, p)
	}
	if why != "" || err != nil && ctx.Err() == nil {
		es.log.Info("a container asks others for names", "container", c.Name, "why", why, "err", err)
	}
	return nil
}

// readResolv reads the resolv.conf that a process sees. What it is, and where links in there lead, is up to the container.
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
		return "", fmt.Errorf("it is no plain file (%w)", err)
	}
	text, err := io.ReadAll(io.LimitReader(f, maxResolv))
	decoded, _ := textfile.Decode(text)
	return decoded, err
}
