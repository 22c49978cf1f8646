package main

import (
	"fmt"
	"strings"
	"time"

	"weave.example/weave/netns-tests/lab"
)

// weaveOverhead: IPv4 20, UDP 8, the data message's header and tag 32, weave's segment header 16, the inner Ethernet header 14. With a
// smaller value, weave would cut super-frames into smaller segments than their sender asked for.
const weaveOverhead = 90

// The overheads of VXLAN in ESP, with its padding, and of VXLAN in WireGuard.
const espOverhead, wireGuardOverhead = 84, 110

// weaveEntry returns weave on the user-space path. It has no password, but its traffic is still encrypted. options are passed to launch.
func weaveEntry(label string, options ...string) entry {
	return entry{
		name: label, title: label,
		join: func(c *contender) error {
			for i, h := range c.lab.Hosts {
				args := append([]string{"--mtu", fmt.Sprint(c.mtu - weaveOverhead)}, options...)
				if i > 0 {
					args = append(args, c.lab.Hosts[0].IP)
				}
				if err := c.launchWeave(h, userSpace, args...); err != nil {
					return err
				}
				if err := c.attachWeave(h, i); err != nil {
					return err
				}
			}
			return nil
		},
		joinAlone: func(c *contender) error {
			h := c.lab.Hosts[0]
			if err := c.launchWeave(h, userSpace, "--mtu", fmt.Sprint(c.mtu)); err != nil {
				return err
			}
			for i := range 2 {
				if err := c.attachWeave(h, i); err != nil {
					return err
				}
			}
			return nil
		},
	}
}

// weaveWith returns weave on the user-space path with options, to be measured if it is named.
func weaveWith(name string, options ...string) entry {
	e := weaveEntry(name, options...)
	e.asked = true
	return e
}

// weaveKernel returns weave on the kernel path, whose headers take overhead bytes. options are passed to launch.
func weaveKernel(name, title string, overhead int, options ...string) entry {
	return entry{
		name: name, title: title, asked: true,
		join: func(c *contender) error {
			for i, h := range c.lab.Hosts {
				args := append([]string{"--mtu", fmt.Sprint(c.mtu - overhead)}, options...)
				if i > 0 {
					args = append(args, c.lab.Hosts[0].IP)
				}
				if err := c.launchWeave(h, nil, args...); err != nil {
					return err
				}
				if err := c.attachWeave(h, i); err != nil {
					return err
				}
			}
			return lab.Eventually(20*time.Second, c.onFastdp)
		},
	}
}

// onFastdp returns an error unless both hosts report the kernel path.
func (c *contender) onFastdp() error {
	for _, h := range c.lab.Hosts {
		if r := h.Weave("status", "connections"); !strings.Contains(r.Stdout, " fastdp ") {
			return fmt.Errorf("no kernel path: %v", r)
		}
	}
	return nil
}

// userSpace is the environment that disables the kernel path. Builds without a kernel path ignore it.
var userSpace = []string{"WEAVE_NO_FASTDP=1"}

func (c *contender) launchWeave(h *lab.Host, env []string, args ...string) error {
	if r := h.WeaveEnv(env, append([]string{"launch"}, args...)...); r.RC != 0 || r.Err != nil {
		return fmt.Errorf("%v", r)
	}
	c.weave = h.Weave
	pid, err := h.DaemonPID()
	c.pids = append(c.pids, pid)
	return err
}

func (c *contender) attachWeave(h *lab.Host, i int) error {
	c.addr = "10.31.0.2"
	n, err := h.NewContainer()
	if err != nil {
		return err
	}
	if r := h.Weave("attach", fmt.Sprintf("10.31.0.%d/24", i+1), n.Name); r.RC != 0 || r.Err != nil {
		return fmt.Errorf("%v", r)
	}
	c.ends(i, n.NS)
	return nil
}
