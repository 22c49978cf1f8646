package rootless

import (
	"context"
	"encoding/json"
	"fmt"

	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/rootless"
	"weave.example/weave/tun"
)

// Inside is the main function of the child process. As the daemon requests, it configures the interface of its namespace or creates sockets
// there.
func Inside() error {
	return rootless.Serve(func(body []byte) ([]byte, []rootless.Descriptor, error) {
		var req insideRequest
		if err := json.Unmarshal(body, &req); err != nil {
			return nil, nil, fmt.Errorf("read the request: %w", err)
		}
		if req.Sockets > 0 {
			return makeShortcuts(req)
		}
		var tap []rootless.Descriptor
		if req.MakeTap {
			a := req.Attachment
			device, err := tun.Open(tun.Config{Name: a.Name(), MTU: a.MTU, MAC: a.MAC[:], Backend: tun.Kernel, LeaveDown: true})
			if err != nil {
				return nil, nil, err
			}
			tap = append(tap, device.Queues()[0])
		}
		req.Attachment.Service, req.Attachment.Beside = req.Service.IsValid(), req.Beside
		warnings, err := netlink.Inside(context.Background(), req.Attachment, req.Gateways, nil)
		if err != nil {
			return nil, nil, err
		}
		reply, err := json.Marshal(insideReply{warnings})
		return reply, tap, err
	})
}

// makeShortcuts creates sockets for connections that bypass the switch.
func makeShortcuts(req insideRequest) ([]byte, []rootless.Descriptor, error) {
	if err := netlink.AllowShortcuts(req.Attachment.Target.ID); err != nil {
		return nil, nil, err
	}
	sockets, err := rootless.MakeSockets(req.Sockets, req.IPv6, netlink.ShortcutMark)
	if err != nil {
		return nil, nil, err
	}
	reply, err := json.Marshal(insideReply{})
	return reply, sockets, err
}
