package drivers

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/cni"
)

// CheckEndpoint implements api.CheckEndpoint. The reply includes addresses that other programs have added to the interface.
func (e *Endpoints) CheckEndpoint(ctx context.Context, id api.EndpointID, expected string) (api.Endpoint, error) {
	fault := func(kind api.Kind, format string, args ...any) (api.Endpoint, error) {
		return api.Endpoint{}, &api.Error{Kind: kind, Text: fmt.Sprintf(format, args...)}
	}
	want, err := runtime.ParseMAC(expected)
	if err != nil {
		return fault(api.KindInvalid, "%v", err)
	}
	release, err := e.Records.Hold(ctx, ownerIDOf(id.Container))
	if err != nil {
		return api.Endpoint{}, err
	}
	defer release()
	p, ok := e.Ports.Endpoint(keyOf(id))
	if !ok {
		return fault(api.KindNotFound, "the container %s has no interface %s of weave's", id.Container, id.Interface)
	}
	if p.Unwired {
		return p.Endpoint.Reply, nil
	}
	mac, addresses, there, err := e.Ports.Interface(p)
	switch want = cmp.Or(want, p.MAC); {
	case err != nil:
		return api.Endpoint{}, err
	case !there:
		return fault(api.KindConflict, "the interface %s is not there any more", id.Interface)
	case mac != want:
		return fault(api.KindConflict, "the interface %s has the MAC address %s, not %s", id.Interface, mac, want)
	}
	for _, a := range p.Endpoint.Addresses {
		if a.Addr().Is4() && !slices.Contains(addresses, a) {
			return fault(api.KindConflict, "the interface %s no longer has the address %s", id.Interface, a)
		}
	}
	if mac != p.MAC {
		err = e.Ways.AdoptMAC(ctx, p, mac)
	}
	reply := p.Endpoint.Reply
	reply.MAC, reply.Addresses = mac.String(), runtime.Add(reply.Addresses, addresses)
	return reply, err
}

const (
	// chainTimeout is how long the later plugins of a chain may take.
	chainTimeout = 30 * time.Second
	// chainPoll is the first interval of polling for their result. Each interval is a quarter longer than the last.
	chainPoll = 10 * time.Millisecond
)

// awaitChain waits for the runtime to save the result of its chain, and adopts the MAC address in it. Not every runtime sends CHECK.
func (e *Endpoints) awaitChain(ctx context.Context, file string, made ports.Request) {
	ctx, cancel := context.WithTimeout(ctx, chainTimeout)
	defer cancel()
	id := made.Endpoint.Reply.EndpointID
	for pause := chainPoll; ; pause += pause / 4 {
		if !wait.Sleep(ctx, pause) {
			return
		}
		mac := cni.SavedMAC(file, id.Interface)
		if p, _ := e.Ports.Endpoint(made.Endpoint.ID); p.MAC != made.MAC || mac == made.MAC.String() {
			return
		}
		if mac != "" {
			if _, err := e.CheckEndpoint(ctx, id, mac); err != nil { // the file may be from an earlier start
				e.Log.Debug("a saved result does not match its interface", "file", file, "err", err)
			}
		}
	}
}
