package netlink

import (
	"context"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
)

// Traffic returns what each target has sent and received by its interface.
func (h *Host) Traffic(targets []runtime.Target) ([]runtime.Traffic, error) {
	links, err := h.ns.LinkTraffic()
	out := make([]runtime.Traffic, len(targets))
	for i, t := range targets {
		port := links[t.HostPort()]
		out[i] = runtime.Traffic{Sent: port.Received, Received: port.Sent}
	}
	return out, err
}

// Sockets creates non-blocking sockets in a target's network namespace.
func (h *Host) Sockets(_ context.Context, t runtime.Target, kinds []runtime.SocketKind) (files []*os.File, err error) {
	err = h.WithinTarget(t, func() error {
		fds, err := makeSockets(kinds)
		for _, fd := range fds {
			files = append(files, os.NewFile(uintptr(fd), "socket"))
		}
		return err
	})
	return files, err
}

// SocketsInside is like Sockets for the caller's own namespace, which must be id. It returns descriptors.
func SocketsInside(id runtime.Identity, kinds []runtime.SocketKind) ([]int, error) {
	if here, err := netns.Stat("/proc/self/ns/net"); err != nil || here != id {
		return nil, fmt.Errorf("%w: its process is in another network namespace now", ErrNoTarget)
	}
	return makeSockets(kinds)
}

// makeSockets creates all sockets or none.
func makeSockets(kinds []runtime.SocketKind) (fds []int, err error) {
	for _, k := range kinds {
		fd, err := unix.Socket(k.Domain, k.Type|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, k.Protocol)
		if err != nil {
			for _, made := range fds {
				unix.Close(made)
			}
			return nil, fmt.Errorf("create a socket of family %d: %w", k.Domain, err)
		}
		fds = append(fds, fd)
	}
	return fds, nil
}
