package flowcache

import (
	"errors"
	"fmt"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
)

const (
	// flowLimit is the size of the table. Only the flows of the last lease count, and the oldest make room.
	flowLimit = 2048
	// filterPriority places weave's filters after those of other programs.
	filterPriority = 0xff00
)

// Cache is the flow cache of one bridge. It is not safe for concurrent use.
type Cache struct {
	ns            *netns.NS
	flows, gate   *ebpf.Map
	entry, lookup *ebpf.Program
	on            bool
}

// New loads a cache for the ports in a namespace. It is off until Switch. New fails in a user namespace and if the kernel has no eBPF.
func New(ns *netns.NS) (*Cache, error) {
	c := &Cache{ns: ns}
	var err error
	c.flows, err = ebpf.NewMap(&ebpf.MapSpec{Name: "weave_flows", Type: ebpf.LRUHash, KeySize: keySize, ValueSize: valueSize, MaxEntries: flowLimit})
	if err == nil {
		c.gate, err = ebpf.NewMap(&ebpf.MapSpec{Name: "weave_gate", Type: ebpf.ProgramArray, KeySize: 4, ValueSize: 4, MaxEntries: 1})
	}
	if err == nil {
		c.entry, err = newProgram("weave_entry", entry(c.gate))
	}
	if err == nil {
		c.lookup, err = newProgram("weave_lookup", lookup(c.flows))
	}
	if err != nil {
		c.Close()
		return nil, fmt.Errorf("load the flow cache: %w", err)
	}
	return c, nil
}

func newProgram(name string, code asm.Instructions) (*ebpf.Program, error) {
	return ebpf.NewProgram(&ebpf.ProgramSpec{Name: name, Type: ebpf.SchedCLS, Instructions: code})
}

// Close switches the cache off for good.
func (c *Cache) Close() {
	_ = errors.Join(c.gate.Close(), c.flows.Close(), c.entry.Close(), c.lookup.Close()) // they accept nil
}

// Switch switches the cache on or off. While it is off, all frames cross the bridge.
func (c *Cache) Switch(on bool) (err error) {
	switch {
	case on == c.on:
	case on:
		err = c.gate.Put(uint32(0), c.lookup)
	default:
		err = c.gate.Delete(uint32(0))
	}
	if err != nil {
		return fmt.Errorf("switch the flow cache: %w", err)
	}
	c.on = on
	return nil
}

// Add includes a port of the bridge, and replaces the filters of an earlier Cache. station is the only MAC address behind the port. It may
// be zero if the bridge floods no unicast frames to the port. The port should have had its netns.NS.AddClsact before it came up.
func (c *Cache) Add(port vnl.Link, station runtime.MAC) error {
	egress, err := newProgram("weave_record", record(c.flows, station))
	if err != nil {
		return fmt.Errorf("load the flow cache: %w", err)
	}
	defer egress.Close()
	if err = c.ns.AddClsact(port); err == nil {
		err = c.filter(port, vnl.HANDLE_MIN_EGRESS, egress)
	}
	if err == nil {
		err = c.filter(port, vnl.HANDLE_MIN_INGRESS, c.entry)
	}
	if err != nil {
		return fmt.Errorf("add %s to the flow cache: %w", port.Attrs().Name, err)
	}
	return nil
}

func (c *Cache) filter(port vnl.Link, parent uint32, p *ebpf.Program) error {
	return c.ns.FilterReplace(&vnl.BpfFilter{
		FilterAttrs: vnl.FilterAttrs{LinkIndex: port.Attrs().Index, Parent: parent, Handle: 1, Priority: filterPriority, Protocol: unix.ETH_P_ALL},
		Fd:          p.FD(), Name: "weave", DirectAction: true,
	})
}
