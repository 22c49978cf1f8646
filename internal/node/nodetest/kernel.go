package nodetest

import (
	"context"
	"net/netip"
	"strconv"

	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

// A Kernel has a namespace for every process ID. It implements ports.Opener, and ports.Segment for all segments at once.
type Kernel struct {
	ports.Segment
	Interfaces map[string][]netip.Prefix // by the name of their end on the bridge

	Find func(text string) (runtime.Target, error) // replaces Resolve; may be nil
	Wire func([]netip.Prefix) error                // is called before addresses come into use, and may refuse them; may be nil
}

// Namespace returns the namespace of a process.
func Namespace(pid int) runtime.Target {
	return runtime.Target{Text: strconv.Itoa(pid), ID: runtime.Identity{Dev: 4, Inode: uint64(pid)}, Cookie: uint64(pid)}
}

func (k *Kernel) Resolve(text string) (runtime.Target, error) {
	if k.Find != nil {
		return k.Find(text)
	}
	if pid, err := strconv.Atoi(text); err == nil {
		return Namespace(pid), nil
	}
	return runtime.Target{}, netlink.ErrNoTarget
}

func (k *Kernel) set(port string, list []netip.Prefix) error {
	if k.Wire != nil {
		if err := k.Wire(list); err != nil {
			return err
		}
	}
	k.Interfaces[port] = list
	return nil
}

func (k *Kernel) Attach(_ context.Context, a runtime.Attachment) ([]string, error) {
	return nil, k.set(a.Target.HostPort(), a.Addresses)
}

func (k *Kernel) Lease(_ context.Context, l runtime.Lease) (string, error) {
	free, port := l.Names()
	return free, k.set(port, l.Addresses)
}

func (k *Kernel) Detach(_ context.Context, t runtime.Target, list []netip.Prefix) error {
	left := runtime.Remove(k.Interfaces[t.HostPort()], list)
	if list == nil || len(left) == 0 {
		return k.RemovePort(t.HostPort())
	}
	k.Interfaces[t.HostPort()] = left
	return nil
}

func (k *Kernel) RemovePort(port string) error {
	delete(k.Interfaces, port)
	return nil
}

func (k *Kernel) Interface(t runtime.Target) (runtime.MAC, []netip.Prefix, bool, error) {
	return runtime.MAC{}, k.Interfaces[t.HostPort()], k.Lives(t), nil
}

func (k *Kernel) Moved(context.Context, runtime.Target, string, bool) (string, error) {
	return runtime.Inner, nil
}

func (k *Kernel) Reconcile(context.Context, []runtime.Attachment) ([]runtime.Attachment, error) {
	return nil, nil
}

func (k *Kernel) Lives(t runtime.Target) bool        { return k.Interfaces[t.HostPort()] != nil }
func (k *Kernel) Broken(t runtime.Target) bool       { return !k.Lives(t) }
func (k *Kernel) Open(uint16) (ports.Segment, error) { return k, nil }
func (k *Kernel) Left() ([]uint16, error)            { return nil, nil }
func (k *Kernel) Drop(uint16) error                  { return nil }
func (k *Kernel) Pass(runtime.Target, uint16) error  { return nil }
func (k *Kernel) Remove() error                      { return nil }
