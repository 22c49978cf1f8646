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

// flowLimit is the size of the table. Only the flows of the last lease count, and the oldest make room.
const flowLimit = 2048

// portLimit is four times the number of ports that a bridge can have, because deleted ones stay until Onlooker.
const portLimit, stationSize = 4096, 8

// Grain says which frames the bridge's rules tell apart. The cache must do the same.
type Grain uint8

const (
	// Connections is for rules that follow the state of TCP. A flow has ports. Every SYN, FIN and RST crosses the bridge.
	Connections Grain = iota
	// Ports is for rules that read ports. A flow has ports, and begins with each SYN.
	Ports
	// Addresses is for all other rules. A flow is all TCP, or all UDP, from one address to another.
	Addresses
)

// Cache is the flow cache of one bridge. It is not safe for concurrent use.
type Cache struct {
	ns            *netns.NS
	flows, gate   *ebpf.Map
	stations      *ebpf.Map     // the MAC address behind each of the ports, padded to stationSize
	entry, record *ebpf.Program // of all ports: loading a program takes a millisecond or two
	lookup        *ebpf.Program // for meter and grain; nil until Switch needs it
	grain         Grain
	meter         *meter         // nil unless frames are counted
	running       *ebpf.Program  // in the gate; nil while the cache is off
	ports         map[int]string // names by index
}

// New loads a cache for the ports in a namespace. It is off until Switch. New fails in a user namespace and before Linux 6.6.
func New(ns *netns.NS) (*Cache, error) {
	const loopback = 1 // the index of an interface that every namespace has
	c := &Cache{ns: ns, ports: map[int]string{}}
	_, err := attached(loopback, ebpf.AttachTCXIngress)
	if err != nil {
		return nil, fmt.Errorf("the flow cache needs root and Linux 6.6: %w", err)
	}
	c.flows, err = ebpf.NewMap(&ebpf.MapSpec{Name: "weave_flows", Type: ebpf.LRUHash, KeySize: keySize, ValueSize: valueSize, MaxEntries: flowLimit})
	if err == nil {
		c.gate, err = ebpf.NewMap(&ebpf.MapSpec{Name: "weave_gate", Type: ebpf.ProgramArray, KeySize: 4, ValueSize: 4, MaxEntries: 1})
	}
	if err == nil {
		c.entry, err = newProgram("entry", entry(c.gate))
	}
	if err == nil {
		c.stations, err = ebpf.NewMap(&ebpf.MapSpec{
			Name: "weave_stations", Type: ebpf.Hash, KeySize: 4, ValueSize: stationSize, MaxEntries: portLimit, Flags: unix.BPF_F_NO_PREALLOC,
		})
	}
	if err == nil {
		c.record, err = newProgram("record", record(c.flows, c.stations))
	}
	if err == nil {
		err = c.loadLookup()
	}
	if err != nil {
		c.Close()
		return nil, fmt.Errorf("load the flow cache: %w", err)
	}
	return c, nil
}

func newProgram(name string, code asm.Instructions) (*ebpf.Program, error) {
	return ebpf.NewProgram(&ebpf.ProgramSpec{Name: namePrefix + name, Type: ebpf.SchedCLS, Instructions: code})
}

func (c *Cache) loadLookup() (err error) {
	var counting asm.Instructions
	if c.meter != nil {
		counting = count(c.meter.counts)
	}
	c.lookup, err = newProgram("lookup", lookup(c.flows, c.grain, counting))
	return err
}

// outdate makes the next Switch load the lookup again. The gate keeps the old one until then.
func (c *Cache) outdate() {
	_ = c.lookup.Close() // it accepts nil
	c.lookup = nil
}

// SetGrain takes effect with the next Switch.
func (c *Cache) SetGrain(g Grain) {
	if g != c.grain {
		c.grain = g
		c.outdate()
	}
}

// Close switches the cache off for good.
func (c *Cache) Close() {
	_ = c.Switch(false) // the kernel would empty the gate only some time later
	c.meter.close()
	_ = errors.Join(c.gate.Close(), c.flows.Close(), c.stations.Close(), c.entry.Close(), c.record.Close(), c.lookup.Close()) // they accept nil
}

// Switch switches the cache on or off. While it is off, all frames cross the bridge.
func (c *Cache) Switch(on bool) (err error) {
	var unloaded error
	if on && c.lookup == nil {
		unloaded = c.loadLookup()
	}
	wanted := c.lookup
	if !on {
		wanted = nil
	}
	switch {
	case wanted == c.running:
	case wanted != nil:
		err = c.gate.Put(uint32(0), wanted)
	default:
		err = c.gate.Delete(uint32(0))
	}
	if err == nil {
		c.running = wanted
	}
	if err = errors.Join(unloaded, err); err != nil {
		return fmt.Errorf("switch the flow cache: %w", err)
	}
	return nil
}

// Add includes a port of the bridge, and replaces the programs of an earlier Cache. station is the only MAC address behind the port. It
// may be zero if the bridge floods no unicast frames to the port.
func (c *Cache) Add(port vnl.Link, station runtime.MAC) error {
	a := port.Attrs()
	c.ports[a.Index] = a.Name
	if err := c.ns.Do(func() error {
		return errors.Join(c.stations.Put(uint32(a.Index), append(station[:], 0, 0)),
			attach(a.Index, ebpf.AttachTCXEgress, c.record), attach(a.Index, ebpf.AttachTCXIngress, c.entry))
	}); err != nil {
		return fmt.Errorf("add %s to the flow cache: %w", a.Name, err)
	}
	return nil
}
