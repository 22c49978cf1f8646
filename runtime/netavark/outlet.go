package netavark

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"weave.example/weave/internal/util/proc"
	"weave.example/weave/runtime"
)

const (
	// outletNetwork is the name of the bridge network for outbound traffic and published ports. Podman has no file for it, so `podman
	// network ls` does not show it.
	outletNetwork = "weave-outlet"
	// OutletInterface is the name of that network's interface in a container.
	OutletInterface = "ethout"
	// outletID is an arbitrary ID that none of Podman's networks has.
	outletID = "77656176652d6f75746c6574000000000000000000000000000000000000beef"
	// outletMetric gives priority to the default route of Podman's own networks.
	outletMetric = "200"
)

// Caller is the netavark process that runs this plugin.
type Caller struct {
	program string
	flags   []string
	Outlets Outlets
}

// Outlets is the bridge through which a caller's containers reach the outside.
type Outlets struct {
	Bridge string       // on the host, or in rootless Podman's network namespace
	Subnet netip.Prefix // the first address is the bridge's
	IPv6   bool         // the container also gets an address in the subnet of Gateway6
}

// Gateway6 returns the bridge's IPv6 address. Root has the second /64 of runtime.OutletSubnet6, and users have the third.
func (o Outlets) Gateway6() netip.Prefix {
	a := runtime.OutletSubnet6().Addr().As16()
	a[7] = 2
	if o.Bridge == runtime.OutletBridge {
		a[7] = 1
	}
	return netip.PrefixFrom(netip.AddrFrom16(a).Next(), 64)
}

// address6 returns a container's IPv6 address, which ends in its IPv4 address.
func (o Outlets) address6(address netip.Addr) netip.Addr {
	a := o.Gateway6().Addr().As16()
	copy(a[12:], address.AsSlice())
	return netip.AddrFrom16(a)
}

// outletsOf returns different bridges for root and for users. On a host without a default route, pasta may copy root's bridge into the
// user's namespace.
func outletsOf(rootless bool) Outlets {
	all := runtime.OutletSubnet()
	half := netip.PrefixFrom(all.Addr(), all.Bits()+1)
	if !rootless {
		return Outlets{Bridge: runtime.OutletBridge, Subnet: half}
	}
	a := half.Addr().As4()
	a[2] += 1 << (24 - half.Bits())
	return Outlets{Bridge: "weaveuserout", Subnet: netip.PrefixFrom(netip.AddrFrom4(a), half.Bits())}
}

// envCaller holds netavark's command line, in JSON.
const envCaller = "WEAVE_NETAVARK_CALL"

// CallerVariable returns the entry of a plugin's environment that makes FindCaller return this call of netavark. It is for a program that
// runs the plugin in netavark's place.
func CallerVariable(program string, args []string) string {
	line, _ := json.Marshal(append([]string{program}, args...)) // cannot fail
	return envCaller + "=" + string(line)
}

// FindCaller returns the call that CallerVariable names, or else the parent process, which must be netavark.
func FindCaller() (Caller, error) {
	var named []string
	if json.Unmarshal([]byte(os.Getenv(envCaller)), &named) == nil && len(named) > 0 {
		return callerOf(named[0], named)
	}
	parent := proc.Of(os.Getppid())
	program, err := os.Readlink(parent.Path("exe"))
	if err != nil {
		return Caller{}, err
	}
	return callerOf(program, parent.Args())
}

// callerOf keeps the flags before netavark's command. They select its state directory, rootless mode and firewall driver.
func callerOf(program string, args []string) (Caller, error) {
	command := slices.IndexFunc(args, func(arg string) bool { return arg == "setup" || arg == "teardown" })
	if command < 1 || filepath.Base(program) != "netavark" {
		return Caller{}, fmt.Errorf("%s %s is not a netavark setup call", program, strings.Join(args, " "))
	}
	flags := args[1:command]
	return Caller{program, flags, outletsOf(slices.Contains(flags, "--rootless=true"))}, nil
}

// StateDir returns the directory for netavark's state, which does not survive a reboot.
func (c Caller) StateDir() string {
	for i, flag := range c.flags {
		if dir, ok := strings.CutPrefix(flag, "--config="); ok {
			return dir
		}
		if flag == "--config" && i+1 < len(c.flags) {
			return c.flags[i+1]
		}
	}
	return defaultStateDir
}

type (
	outletRequest struct {
		ContainerID   string          `json:"container_id"`
		ContainerName string          `json:"container_name"`
		Ports         json.RawMessage `json:"port_mappings,omitempty"`
		Networks      any             `json:"networks"`
		Info          any             `json:"network_info"`
	}
	outletMember struct {
		Name      string       `json:"name,omitempty"`
		Interface string       `json:"interface_name"`
		Addresses []netip.Addr `json:"static_ips"`
	}
)

// request returns the input for netavark. Before version 2 it takes the networks as a map, from then on as a list.
func (o Outlets) request(r Request, address netip.Addr, list bool) ([]byte, error) {
	member := outletMember{Interface: OutletInterface, Addresses: []netip.Addr{address}}
	subnets := []wireSubnet{{Subnet: o.Subnet, Gateway: o.Subnet.Addr().Next()}}
	if o.IPv6 {
		member.Addresses = append(member.Addresses, o.address6(address))
		subnets = append(subnets, wireSubnet{Subnet: o.Gateway6().Masked(), Gateway: o.Gateway6().Addr()})
	}
	out := outletRequest{ContainerID: r.Container, ContainerName: r.Name, Ports: r.Ports, Networks: map[string]outletMember{outletNetwork: member}}
	if list {
		member.Name = outletNetwork
		out.Networks = []outletMember{member}
	}
	out.Info = map[string]any{outletNetwork: map[string]any{
		"name": outletNetwork, "id": outletID, "driver": "bridge", "network_interface": o.Bridge, "internal": false, "ipv6_enabled": o.IPv6,
		"dns_enabled": false, "ipam_options": map[string]string{"driver": "host-local"}, "options": map[string]string{"metric": outletMetric, "isolate": "true"},
		"subnets": subnets,
	}}
	return json.Marshal(out)
}

// Open connects a container to the outlet. The address must be in c.Outlets.Subnet and unused on this host. A bridge that exists
// gets no further address.
func (c Caller) Open(ctx context.Context, r Request, netns string, address netip.Addr) error {
	return c.run(ctx, "setup", r, netns, address)
}

// ForgetSubnets makes the next Open record the bridge's subnets anew. netavark restores its rules from that record after a reload of
// firewalld, but writes it only if it is missing.
func (c Caller) ForgetSubnets() {
	_ = os.Remove(filepath.Join(c.StateDir(), "firewall", "networks", outletID)) // only root has it
}

// Close undoes Open. With the last container, netavark removes the bridge and the rules for the subnets of c.Outlets.
func (c Caller) Close(ctx context.Context, r Request, netns string, address netip.Addr) error {
	return c.run(ctx, "teardown", r, netns, address)
}

func (c Caller) run(ctx context.Context, command string, r Request, netns string, address netip.Addr) error {
	err := c.once(ctx, command, r, netns, address, false)
	if err != nil && strings.Contains(err.Error(), "expected a sequence") {
		return c.once(ctx, command, r, netns, address, true)
	}
	return err
}

func (c Caller) once(ctx context.Context, command string, r Request, netns string, address netip.Addr, list bool) error {
	input, err := c.Outlets.request(r, address, list)
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, c.program, append(slices.Clone(c.flags), command, netns)...)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(input), os.Stderr
	out, err := cmd.Output()
	if err == nil {
		return nil
	}
	var reply struct {
		Error string `json:"error"`
	}
	if json.Unmarshal(out, &reply) == nil && reply.Error != "" {
		err = errors.New(reply.Error)
	}
	return fmt.Errorf("the container's way out: netavark %s: %w", command, err)
}
