package rootless

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/rootless"
	"weave.example/weave/tun"
)

// InsideVerb is the subcommand that runs Inside in a container's namespaces.
const InsideVerb = "inside"

// insideRequest is the daemon's request to the child. After an upgrade, a daemon of release 0.4.0 or earlier runs this release's child.
type insideRequest struct {
	Attachment runtime.Attachment
	Beside     []netip.Prefix // carries Attachment.Beside
	Sites      []runtime.Site // carries Attachment.Sites
	MakeTap    bool
	Service    netip.Addr
	Gateways   []netip.Addr

	Sockets int  // if positive, only create this many sockets
	IPv6    bool // the sockets' family

	Kinds []runtime.SocketKind // if set, only create these sockets

	Intercept, Streams bool // only intercept the namespace's queries, see netlink.InterceptInside
}

type insideReply struct {
	Warnings []string
}

// inside runs a child in the namespaces of process pid, and returns its warnings and descriptors.
func (h *Wiring) inside(ctx context.Context, pid int, req insideRequest) ([]string, []*os.File, error) {
	req.Beside, req.Sites = req.Attachment.Beside, req.Attachment.Sites
	body, _ := json.Marshal(req) // plain data
	text, files, err := rootless.Run(ctx, pid, []string{InsideVerb}, body)
	if err != nil {
		return nil, nil, err
	}
	var reply insideReply
	if err := json.Unmarshal(text, &reply); err != nil {
		rootless.CloseAll(files)
		return nil, nil, fmt.Errorf("the helper process in the container sent an invalid reply: %w", err)
	}
	return reply.Warnings, files, nil
}

// Inside is the main function of the child process. As the daemon requests, it configures the interface of its namespace or creates sockets
// there.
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
		return reply(nil, fds...)
	}
	a := req.Attachment
	if req.Intercept {
		return intercept(a, req.Streams)
	}
	var device *tun.Device
	if req.MakeTap {
		if device, err = tun.Open(tun.Config{Name: a.Name(), MTU: a.MTU, MAC: a.MAC[:], Backend: tun.Kernel, LeaveDown: true}); err != nil {
			return err
		}
	}
	a.Service, a.Beside, a.Sites = req.Service.IsValid(), req.Beside, req.Sites
	warnings, err := netlink.Inside(context.Background(), a, req.Gateways, nil)
	if err != nil {
		return err
	}
	if device == nil {
		return reply(warnings)
	}
	var sent error
	err = device.Queues()[0].Control(func(fd uintptr) { sent = reply(warnings, int(fd)) })
	return errors.Join(err, sent)
}

func reply(warnings []string, fds ...int) error {
	body, _ := json.Marshal(insideReply{warnings}) // plain data
	return rootless.Reply(body, fds...)
}

// Sockets implements ports.Observer. Each call starts a child process.
func (h *Wiring) Sockets(ctx context.Context, t runtime.Target, kinds []runtime.SocketKind) ([]*os.File, error) {
	h.mu.Lock()
	tap := h.living(t.ID)
	h.mu.Unlock()
	if tap == nil {
		return nil, fmt.Errorf("%w: %s", netlink.ErrNoTarget, t)
	}
	req := insideRequest{Kinds: kinds}
	req.Attachment.Target.ID = t.ID // the child verifies it, since the PID may have been reused
	_, files, err := h.inside(ctx, int(tap.pid.Load()), req)
	return files, err
}

// Intercept implements ports.Wiring. Each call starts a child process.
func (h *Wiring) Intercept(ctx context.Context, a runtime.Attachment, streams bool) ([]*os.File, error) {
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
	_, files, err := h.inside(ctx, pid, insideRequest{Attachment: a, Intercept: true, Streams: streams})
	return files, err
}

// intercept is the child's side of Intercept.
func intercept(a runtime.Attachment, streams bool) error {
	files, err := netlink.InterceptInside(a, streams)
	if err != nil {
		return err
	}
	defer rootless.CloseAll(files)
	return reply(nil, rootless.Descriptors(files)...)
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
	return reply(nil, sockets...)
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
	_, files, err := h.inside(ctx, int(tap.pid.Load()), req)
	if err != nil && ctx.Err() == nil {
		h.log.Debug("cannot open sockets in a container; connections to its published ports go through the switch", "in", id, "why", err)
	}
	return files, err
}
