package rootless

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"syscall"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/rootless"
	"weave.example/weave/tun"
)

// InsideVerb is the subcommand that runs Inside in a container's namespaces.
const InsideVerb = "inside"

// insideRequest is the daemon's request to the child. Both run the same program, even after an upgrade.
type insideRequest struct {
	Attachment runtime.Attachment
	Beside     []netip.Prefix // carries Attachment.Beside
	Sites      []runtime.Site // carries Attachment.Sites
	MakeTap    bool
	Service    netip.Addr
	Gateways   []netip.Addr
	Drop       []netip.Prefix // addresses that weave has added, and now removes

	Sockets int  // if positive, only create this many sockets
	IPv6    bool // the sockets' family

	Kinds []runtime.SocketKind // if set, only create these sockets

	Intercept, Streams bool // only intercept the namespace's queries, see netlink.InterceptInside

	Fence *runtime.Fence // if set, only write this

	Each      []insideRequest // if set, only serve these, which create no sockets
	Namespace string          // of one of Each: the path of its network namespace
}

type insideReply struct {
	Warnings []string

	Each  []insideReply
	Err   string        // of one of Each: why it has failed
	Errno syscall.Errno // of one of Each: the kernel's error in Err, or 0
	Files int           // of one of Each: how many of the descriptors are its own
}

// A childError is an error from a child's reply.
type childError struct {
	text  string
	errno syscall.Errno
}

func (e childError) Error() string { return e.text }

func (e childError) Unwrap() error {
	if e.errno == 0 {
		return nil
	}
	return e.errno
}

// newRequest returns a request about an attachment.
func newRequest(a runtime.Attachment) insideRequest {
	return insideRequest{Attachment: a, Beside: a.Beside, Sites: a.Sites}
}

// wireRequest returns a request to configure an attachment's interface. h.mu must be held.
func (h *Wiring) wireRequest(a runtime.Attachment) insideRequest {
	req := newRequest(a)
	req.Service, req.Gateways = h.service, h.egress
	if tap := h.taps[a.Target.ID]; tap != nil {
		req.Drop = runtime.Remove(tap.at.Addresses, a.Addresses)
	}
	return req
}

// inside runs a child in the namespaces of process pid, and returns its reply and descriptors.
func inside(ctx context.Context, pid int, req insideRequest) (reply insideReply, files []*os.File, err error) {
	body, _ := json.Marshal(req) // plain data
	text, files, err := rootless.Run(ctx, pid, []string{InsideVerb}, body)
	if err != nil {
		return reply, nil, err
	}
	if err := json.Unmarshal(text, &reply); err != nil {
		rootless.CloseAll(files)
		return reply, nil, fmt.Errorf("the helper process in the container sent an invalid reply: %w", err)
	}
	return reply, files, nil
}

// Inside is the main function of the child process. As the daemon requests, it configures interfaces, intercepts queries or creates sockets.
func Inside() error {
	body, err := rootless.ReadRequest()
	if err != nil {
		return err
	}
	var req insideRequest
	if err := json.Unmarshal(body, &req); err != nil {
		return fmt.Errorf("read the request: %w", err)
	}
	if req.Sockets > 0 {
		return makeShortcuts(req)
	}
	if len(req.Kinds) > 0 {
		fds, err := netlink.SocketsInside(req.Attachment.Target.ID, req.Kinds)
		if err != nil {
			return err
		}
		return reply(insideReply{}, fds...)
	}
	var r insideReply
	var files []*os.File
	if len(req.Each) > 0 {
		r, files = serveEach(req.Each)
	} else if r.Warnings, files, err = serve("/proc/self/ns/net", req); err != nil {
		return err
	}
	defer rootless.CloseAll(files)
	return reply(r, rootless.Descriptors(files)...)
}

// servedAtOnce limits the requests that a child serves in parallel. Changes of nftables spend most of their time waiting.
const servedAtOnce = 8

// serveEach serves requests for several network namespaces. It continues after a failure.
func serveEach(list []insideRequest) (insideReply, []*os.File) {
	each, files := make([]insideReply, len(list)), make([][]*os.File, len(list))
	var serving errgroup.Group
	serving.SetLimit(servedAtOnce)
	for i, req := range list {
		serving.Go(func() error {
			warnings, own, err := serve(req.Namespace, req)
			if err != nil {
				each[i].Err = err.Error()
				each[i].Errno, _ = errors.AsType[syscall.Errno](err)
			} else {
				each[i], files[i] = insideReply{Warnings: warnings, Files: len(own)}, own
			}
			return nil
		})
	}
	_ = serving.Wait()
	return insideReply{Each: each}, slices.Concat(files...)
}

// serve configures an interface, intercepts queries or writes a fence in the network namespace at path.
func serve(path string, req insideRequest) (warnings []string, files []*os.File, err error) {
	space, err := os.Open(path)
	if err != nil {
		return nil, nil, err
	}
	defer space.Close()
	path = fmt.Sprint("/proc/self/fd/", space.Fd()) // unlike a PID, it cannot come to mean another namespace
	a := req.Attachment
	if rootless.Identify(path) != a.Target.ID {
		return nil, nil, fmt.Errorf("%w: its process is in another network namespace now", netlink.ErrNoTarget)
	}
	if req.Intercept {
		files, err = netlink.InterceptInside(path, req.Streams)
		return nil, files, err
	}
	if req.Fence != nil {
		return nil, nil, netlink.FenceInside(path, *req.Fence)
	}
	var device *tun.Device
	if req.MakeTap {
		device, err = tun.Open(tun.Config{Name: a.Name(), Namespace: path, MTU: a.MTU, MAC: a.MAC[:], Backend: tun.Kernel, LeaveDown: true})
		if err != nil {
			return nil, nil, err
		}
		defer device.Close()
	}
	a.Service, a.Beside, a.Sites = req.Service.IsValid(), req.Beside, req.Sites
	warnings, err = netlink.UpdateInside(context.Background(), path, a, req.Drop, req.Gateways)
	if err != nil || device == nil {
		return warnings, nil, err
	}
	closed := device.Queues()[0].Control(func(fd uintptr) {
		var dup int
		if dup, err = unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0); err == nil {
			files = []*os.File{os.NewFile(uintptr(dup), a.Name())}
		}
	})
	return warnings, files, errors.Join(closed, err)
}

func reply(r insideReply, fds ...int) error {
	body, _ := json.Marshal(r) // plain data
	return rootless.Reply(body, fds...)
}

// Sockets implements ports.Observer. A single TCP socket, as for a DNS query, comes from a pool. Other calls start a child process.
func (h *Wiring) Sockets(ctx context.Context, t runtime.Target, kinds []runtime.SocketKind) ([]*os.File, error) {
	h.mu.Lock()
	tap := h.living(t.ID)
	h.mu.Unlock()
	if tap == nil {
		return nil, fmt.Errorf("%w: %s", netlink.ErrNoTarget, t)
	}
	if len(kinds) == 1 && tap.streams[kinds[0]] != nil {
		if socket, _ := tap.streams[kinds[0]].Take(); socket != nil {
			return []*os.File{socket}, nil
		}
	}
	return tap.sockets(ctx, t.ID, kinds)
}

// openStreams creates the pools of TCP sockets. They are empty until they are used.
func (t *containerTap) openStreams() {
	id := t.at.Target.ID
	t.streams = map[runtime.SocketKind]*rootless.Pool{}
	for _, domain := range []int{unix.AF_INET, unix.AF_INET6} {
		kind := runtime.SocketKind{Domain: domain, Type: unix.SOCK_STREAM}
		t.streams[kind] = rootless.NewPool(func(ctx context.Context, n int) ([]*os.File, error) {
			return t.sockets(ctx, id, slices.Repeat([]runtime.SocketKind{kind}, n))
		})
	}
}

// sockets runs a child that creates sockets in the namespace id. It needs no lock.
func (t *containerTap) sockets(ctx context.Context, id runtime.Identity, kinds []runtime.SocketKind) ([]*os.File, error) {
	req := insideRequest{Kinds: kinds}
	req.Attachment.Target.ID = id // the child verifies it, since the PID may have been reused
	_, files, err := inside(ctx, int(t.pid.Load()), req)
	return files, err
}

// Intercept implements ports.Wiring. It needs a child process, which concurrent calls may share.
func (h *Wiring) Intercept(ctx context.Context, a runtime.Attachment, streams bool) ([]*os.File, error) {
	req := newRequest(a)
	req.Intercept, req.Streams = true, streams
	return h.callInside(ctx, req)
}

// Fence implements ports.Wiring.
func (h *Wiring) Fence(ctx context.Context, a runtime.Attachment, f runtime.Fence) error {
	req := newRequest(a)
	req.Fence = &f
	_, err := h.callInside(ctx, req)
	return err
}

// callInside lets a child serve a request in a namespace that need not have an interface.
func (h *Wiring) callInside(ctx context.Context, req insideRequest) ([]*os.File, error) {
	a := req.Attachment
	pid, err := pidOf(a.Target)
	h.mu.Lock()
	if tap := h.living(a.Target.ID); tap != nil {
		pid, err = tap.watch.PID(), nil
	} else if isGone(a.Target) {
		err = fmt.Errorf("%w: %s", netlink.ErrNoTarget, a.Target)
	}
	h.mu.Unlock()
	if err != nil {
		return nil, err
	}
	_, files, err := h.children.call(ctx, pid, req)
	return files, err
}

// makeShortcuts creates sockets for connections that bypass the switch.
func makeShortcuts(req insideRequest) error {
	if err := netlink.AllowShortcuts(req.Attachment.Target.ID); err != nil {
		return err
	}
	sockets, err := rootless.MakeSockets(req.Sockets, req.IPv6, netlink.ShortcutMark)
	if err != nil {
		return err
	}
	return reply(insideReply{}, sockets...)
}

// setShortcuts opens pools of sockets for these addresses of an interface and closes its other pools.
func (h *Wiring) setShortcuts(tap *containerTap, addrs []netip.Addr) {
	h.shortcutsMu.Lock()
	defer h.shortcutsMu.Unlock()
	for a, pool := range tap.pools {
		if slices.Contains(addrs, a) {
			continue
		}
		pool.Close()
		delete(tap.pools, a)
		if h.shortcuts[a] == pool {
			delete(h.shortcuts, a)
		}
	}
	id := tap.at.Target.ID
	for _, a := range addrs {
		if tap.pools[a] == nil {
			tap.pools[a] = rootless.NewPool(func(ctx context.Context, n int) ([]*os.File, error) { return h.makeSockets(ctx, tap, id, n, a.Is6()) })
		}
		h.shortcuts[a] = tap.pools[a]
	}
}

// Socket implements host.Shortcuts.
func (h *Wiring) Socket(at netip.Addr) (*os.File, context.Context) {
	h.shortcutsMu.RLock()
	defer h.shortcutsMu.RUnlock()
	if pool := h.shortcuts[at]; pool != nil {
		return pool.Take()
	}
	return nil, nil
}

// Permits implements host.Shortcuts.
func (h *Wiring) Permits(frame []byte, size int) bool { return h.dp.Permits(0, frame, size) }

// makeSockets runs a child that creates sockets for shortcuts. It needs no lock: setShortcuts waits for it before closing a shortcut.
func (h *Wiring) makeSockets(ctx context.Context, tap *containerTap, id runtime.Identity, n int, v6 bool) ([]*os.File, error) {
	req := insideRequest{Sockets: n, IPv6: v6}
	req.Attachment.Target.ID = id // the child verifies it, since the PID may have been reused
	_, files, err := inside(ctx, int(tap.pid.Load()), req)
	if err != nil && ctx.Err() == nil {
		h.log.Debug("cannot open sockets in a container; connections to its published ports go through the switch", "in", id, "why", err)
	}
	return files, err
}
