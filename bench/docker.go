package main

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"weave.example/weave/netns-tests/lab"
)

// dockers returns the contenders that use real Docker containers. Their bridged packets pass iptables, as on most Docker hosts. The
// containers are connected by a Docker network.
func dockers() []entry {
	needs := []string{"dockerd", "docker", "busybox"}
	hint := debian + "docker.io busybox-static"
	return []entry{
		{
			name: "docker-overlay", title: "Docker's overlay (clear)", needs: needs, hint: hint, asked: true,
			join: func(c *contender) error { return c.dockered(overlay, "wide") },
		},
		{
			name: "docker-weave", title: "Docker's containers, weave fastdp (clear)", needs: needs, hint: hint, asked: true,
			join:      func(c *contender) error { return c.dockered(c.weaveNetwork, "weave") },
			joinAlone: func(c *contender) error { return c.dockered(c.weaveNetwork, "weave") },
		},
		{
			name: "docker-exposed", title: "the same, hosts exposed", needs: needs, hint: hint, asked: true,
			join: func(c *contender) error { return c.dockered(c.exposedNetwork, "weave") },
		},
		{
			name: "docker-policy", title: "the same, exposed and with a policy", needs: needs, hint: hint, asked: true,
			join: func(c *contender) error { return c.dockered(c.policedNetwork, "weave") },
		},
		{
			name: "docker0", title: "Docker's bridge", needs: needs, hint: hint, asked: true,
			joinAlone: func(c *contender) error {
				return c.dockered(func([]*lab.Machine) error { return nil }, "bridge")
			},
		},
	}
}

// dockered starts dockerd on each host, calls network to create the named network, and runs a container in it at each end.
func (c *contender) dockered(network func([]*lab.Machine) error, name string) error {
	var all []*lab.Machine
	for _, h := range c.lab.Hosts {
		disk, err := os.MkdirTemp("/var/tmp", "weave-bench-") // image layers do not work on the lab's tmpfs
		if err != nil {
			return err
		}
		c.disks = append(c.disks, disk)
		m, err := h.NewMachine(disk)
		if err != nil {
			return err
		}
		if err := errors.Join(m.StartDocker("--ip-masq"), m.Import("docker", lab.ImageName, `CMD ["sleep","1000000"]`)); err != nil {
			return err
		}
		if err := h.Sysctl("net/bridge/bridge-nf-call-iptables", "1"); err != nil {
			return err
		}
		all = append(all, m)
	}
	if err := network(all); err != nil {
		return err
	}
	c.engine, c.network = all[0], name
	if _, err := output(c.engine.Docker("network", "create", ownBridge)); err != nil {
		return err
	}
	c.dev = "" // the interface's name differs between networks
	for i := range 2 {
		if err := c.run(all[i%len(all)], name, i); err != nil {
			return err
		}
	}
	return nil
}

// run starts one of the two containers.
func (c *contender) run(m *lab.Machine, network string, i int) error {
	id := fmt.Sprintf("c%d", i)
	if _, err := output(m.Docker("run", "-d", "--name", id, "--net", network, lab.ImageName)); err != nil {
		return err
	}
	at, err := output(m.Docker("inspect", "-f", fmt.Sprintf("{{.State.Pid}} {{(index .NetworkSettings.Networks %q).IPAddress}}", network), id))
	if err != nil {
		return err
	}
	pid, addr, _ := strings.Cut(at, " ")
	if _, err := strconv.Atoi(pid); err != nil {
		return fmt.Errorf("docker inspect: %q", at)
	}
	n, err := lab.NSOf(m.Path("/proc/" + pid))
	if err != nil {
		return err
	}
	c.opened = append(c.opened, n)
	c.ends(i, n)
	c.addr = addr
	return nil
}

// ownBridge is a network of Docker's bridge driver. Like all networks but the default one, it gives containers Docker's name server.
const ownBridge = "own"

// starts measures how much longer `docker run --rm` takes in the contender's network, and in ownBridge, than in Docker's default bridge.
func starts(c *contender, _ options, _ *meter) (figures, error) {
	if c.engine == nil {
		return nil, nil
	}
	more := map[string][]float64{}
	networks := []string{"bridge", ownBridge, c.network}
	for round := range networks {
		took := map[string]float64{}
		for _, network := range rotated(networks, round) {
			began := time.Now()
			if _, err := output(c.engine.Docker("run", "--rm", "--net", network, lab.ImageName, "true")); err != nil {
				return nil, err
			}
			took[network] = micro(time.Since(began)) / 1000
		}
		for network, ms := range took {
			more[network] = append(more[network], ms-took["bridge"])
		}
	}
	return figures{"start": median(more[c.network]), "start.own": median(more[ownBridge])}, nil
}

// overlay forms a swarm and creates a Docker overlay network in it.
func overlay(all []*lab.Machine) error {
	if _, err := output(all[0].Docker("swarm", "init", "--advertise-addr", all[0].Host.IP)); err != nil {
		return err
	}
	token, err := output(all[0].Docker("swarm", "join-token", "-q", "worker"))
	if err != nil {
		return err
	}
	for _, m := range all[1:] {
		if _, err := output(m.Docker("swarm", "join", "--token", token, "--advertise-addr", m.Host.IP, all[0].Host.IP+":2377")); err != nil {
			return err
		}
	}
	_, err = output(all[0].Docker("network", "create", "-d", "overlay", "--attachable", "wide"))
	return err
}

// weaveNetwork launches weave, which creates the network "weave" in each engine.
func (c *contender) weaveNetwork(all []*lab.Machine) error {
	c.weave = all[0].Weave
	for i, m := range all {
		args := []string{"launch"}
		if len(all) > 1 { // the MTU of Docker's overlay
			args = append(args, "--mtu", fmt.Sprint(c.mtu-vxlanOverhead))
		}
		if i > 0 {
			args = append(args, all[0].Host.IP)
		}
		if _, err := output(m.Weave(args...)); err != nil {
			return err
		}
	}
	if len(all) == 1 {
		return nil
	}
	return lab.Eventually(20*time.Second, func() error {
		if out, err := output(all[0].Weave("status", "connections")); err != nil || !strings.Contains(out, " fastdp ") {
			return fmt.Errorf("no kernel path: %s %w", out, err)
		}
		return nil
	})
}

// exposedNetwork is like weaveNetwork, and exposes the hosts.
func (c *contender) exposedNetwork(all []*lab.Machine) error {
	err := c.weaveNetwork(all)
	for i := 0; i < len(all) && err == nil; i++ {
		_, err = output(all[i].Weave("expose"))
	}
	return err
}

// policy lets the first container reach the ports of all works in the second.
const policy = `
group client name c0
group server name c1
allow client -> server tcp 5000-5299
allow client -> server udp 5000-5299
allow client -> server icmp
default deny
`

// policedNetwork is like exposedNetwork, and sets policy.
func (c *contender) policedNetwork(all []*lab.Machine) error {
	if err := c.exposedNetwork(all); err != nil {
		return err
	}
	const file = "/run/bench.policy"
	if err := os.WriteFile(all[0].Path(file), []byte(policy), 0o644); err != nil {
		return err
	}
	_, err := output(all[0].Weave("policy", "set", file))
	return err
}

// output returns a command's standard output, or an error if it failed.
func output(r lab.Result) (string, error) {
	if r.RC != 0 || r.Err != nil {
		return "", fmt.Errorf("%v", r)
	}
	return strings.TrimSpace(r.Stdout), nil
}
