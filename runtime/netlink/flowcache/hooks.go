package flowcache

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unsafe"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/netns"
)

// namePrefix begins the names of the cache's programs.
const namePrefix = "weave_"

// attached returns the programs at a TCX hook of an interface in the calling thread's namespace.
func attached(index int, hook ebpf.AttachType) ([]link.AttachedProgram, error) {
	found, err := link.QueryPrograms(link.QueryOptions{Target: index, Attach: hook})
	if err != nil {
		return nil, err
	}
	return found.Programs, nil
}

// attach puts a program at a TCX hook of an interface in the calling thread's namespace, in place of an earlier Cache's.
func attach(index int, hook ebpf.AttachType, p *ebpf.Program) error {
	list, err := attached(index, hook)
	if err != nil {
		return err
	}
	// The start of union bpf_attr for BPF_PROG_ATTACH. The library omits the flag that replaces a program.
	attr := struct{ target, program, hook, flags, replaced uint32 }{target: uint32(index), program: uint32(p.FD()), hook: uint32(hook)}
	for _, a := range list {
		old, err := ebpf.NewProgramFromID(a.ID)
		if err != nil {
			continue
		}
		defer old.Close()
		if info, err := old.Info(); err == nil && strings.HasPrefix(info.Name, namePrefix) {
			attr.flags, attr.replaced = unix.BPF_F_REPLACE, uint32(old.FD())
		}
	}
	_, _, errno := unix.Syscall(unix.SYS_BPF, unix.BPF_PROG_ATTACH, uintptr(unsafe.Pointer(&attr)), unsafe.Sizeof(attr))
	if errno != 0 && errno != unix.EEXIST { // EEXIST: it is there already
		return errno
	}
	return nil
}

// Onlooker names a port on which another program filters incoming frames, or returns "". Cached frames would bypass that filter.
// Onlooker also forgets deleted ports.
func (c *Cache) Onlooker() (why string) {
	qdiscs, err := ingressQdiscs(c.ns)
	if err != nil {
		return err.Error()
	}
	for _, q := range qdiscs {
		index := q.Attrs().LinkIndex
		if name, ok := c.ports[index]; ok && len(filters(c.ns, index, vnl.HANDLE_MIN_INGRESS)) > 0 {
			return name + " has a tc filter for incoming frames"
		}
	}
	_ = c.ns.Do(func() error {
		for index, name := range c.ports {
			if list, err := attached(index, ebpf.AttachTCXIngress); errors.Is(err, unix.ENODEV) {
				delete(c.ports, index)
				_ = c.stations.Delete(uint32(index)) // it is missing if Add has failed
			} else if len(list) > 1 {
				why = name + " has another eBPF program for incoming frames"
			}
		}
		return nil
	})
	return why
}

// ingressQdiscs lists the qdiscs of the kinds ingress and clsact.
func ingressQdiscs(ns *netns.NS) ([]vnl.Qdisc, error) {
	list, err := netns.Retry(func() ([]vnl.Qdisc, error) { return ns.QdiscList(nil) })
	if err != nil {
		return nil, fmt.Errorf("list qdiscs: %w", err)
	}
	return slices.DeleteFunc(list, func(q vnl.Qdisc) bool { return q.Attrs().Parent != vnl.HANDLE_INGRESS }), nil
}

// filters lists the tc filters of an interface. One that is gone has none.
func filters(ns *netns.NS, index int, parent uint32) []vnl.Filter {
	port := &vnl.Device{Index: index}
	list, _ := netns.Retry(func() ([]vnl.Filter, error) { return ns.FilterList(port, parent) })
	return list
}

// HasFilter reports whether an interface has the cache as a tc filter. A Cache has no control over such a filter.
func HasFilter(ns *netns.NS) bool {
	qdiscs, _ := ingressQdiscs(ns) // a kernel that cannot list them has none
	for _, q := range qdiscs {
		for _, f := range filters(ns, q.Attrs().LinkIndex, vnl.HANDLE_MIN_INGRESS) {
			if b, ok := f.(*vnl.BpfFilter); ok && b.Name == "weave" {
				return true
			}
		}
	}
	return false
}
