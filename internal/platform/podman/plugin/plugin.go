package plugin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/api/left"
	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netavark"
	"weave.example/weave/runtime/netlink"
)

const (
	timeout        = 25 * time.Second // for a daemon that is at work; Podman blocks all other network changes meanwhile
	addressTimeout = 10 * time.Second // for an address from other hosts
	undoTimeout    = 5 * time.Second  // for undoing a partial setup
)

// containerOptions are the options in --network NAME:KEY=VALUE that take effect. Podman parses them itself.
var containerOptions = []string{"alias", "interface_name", "ip", "ip6", "mac"}

// Plugin handles one invocation.
type Plugin struct {
	Client   *client.Client
	Version  string
	Stderr   io.Writer // for warnings, which Podman shows
	Rootless bool
	Socket   string   // the daemon's socket; teardowns while no daemon runs are recorded next to it
	Holder   []string // the command that runs Hold; the namespace's path is appended
	// AwaitStart waits for a daemon that is starting or due to start.
	AwaitStart func(context.Context)
	// Labels returns a container's labels. Podman does not pass them, and it keeps the container locked during the call.
	Labels func(ctx context.Context, id string) map[string]string
	// Configured returns the pools and subnets in Podman's configuration.
	Configured func() runtime.HostSubnets
	// Pasta reports whether Podman's configuration lets pasta forward published ports.
	Pasta func() bool
}

// Run executes the command in args, reading the request from in and writing the response to out. It returns the exit code.
func (p Plugin) Run(ctx context.Context, args []string, in io.Reader, out io.Writer) int {
	if len(args) > 0 && (args[0] == "create" || args[0] == "setup") {
		p.AwaitStart(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	reply, err := p.answer(ctx, args, in)
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("weave did not finish within %v; try again, and see 'weave status' (%w)", timeout, err)
	}
	code := 0
	if err != nil {
		reply, code = netavark.Refusal(err), 1
	}
	if reply != nil {
		_ = json.NewEncoder(out).Encode(reply) // fails only if the caller has exited
	}
	return code
}

func (p Plugin) answer(ctx context.Context, args []string, in io.Reader) (any, error) {
	padded := append(slices.Clone(args), "", "") // missing arguments are empty
	switch command, netns := padded[0], padded[1]; {
	case command == "info":
		return netavark.Info(p.Version), nil
	case command == "create":
		return p.create(ctx, in)
	case command == "setup" && netns != "", command == "teardown" && netns != "":
		req, err := netavark.ReadRequest(in)
		if err != nil {
			return nil, err
		}
		if command == "teardown" {
			return nil, p.teardown(ctx, req, netns)
		}
		return p.setup(ctx, req, netns)
	}
	return nil, fmt.Errorf("this is run by Podman, with info, create, setup NETNS or teardown NETNS, not %q", strings.Join(args, " "))
}

// create creates a network, or joins the one that other hosts have.
func (p Plugin) create(ctx context.Context, in io.Reader) (any, error) {
	net, err := netavark.ReadNetwork(in)
	if err != nil {
		return nil, err
	}
	if err := net.CheckNew(); err != nil {
		return nil, err
	}
	req := networkRequest(net)
	req.New, req.File, req.Labels = true, filepath.Join(networkDir(), net.Name+".json"), net.Labels
	made, err := p.join(ctx, req)
	if err != nil {
		return nil, err
	}
	var subnets []runtime.NetworkSubnet
	for _, s := range made.Subnets {
		subnets = append(subnets, runtime.NetworkSubnet(s))
	}
	net.NoDNS = net.NoDNS && !byService() // the Docker API has no such option, and Podman enables names there for its bridges only
	text, err := net.Created(subnets)
	return json.RawMessage(text), err
}

func networkRequest(net netavark.Network) api.NetworkRequest {
	req := api.NetworkRequest{Name: net.Name, IPv6: net.IPv6, Internal: net.Internal, Options: net.Options}
	for _, s := range net.Subnets {
		req.Subnets = append(req.Subnets, api.NetworkSubnet(s))
	}
	return req
}

// join asks the daemon for a network.
func (p Plugin) join(ctx context.Context, req api.NetworkRequest) (api.Network, error) {
	made, err := client.Call(ctx, p.Client, api.JoinNetwork, req)
	return made, notRunning(err)
}

// notRunning replaces client.ErrNotRunning with advice for the user.
func notRunning(err error) error {
	if errors.Is(err, client.ErrNotRunning) {
		return errors.New("weave is not running: start it with 'weave launch --resume'")
	}
	return err
}

// setup connects a container to a network.
func (p Plugin) setup(ctx context.Context, req netavark.Request, netns string) (any, error) {
	for _, key := range req.Ignored { // a refusal would keep a container that has them from restarting
		fmt.Fprintf(p.Stderr, "WARNING: weave ignores the option %q in --network %s: %s\n", key, req.Network.Name, spelling.Advice(key, containerOptions))
	}
	outside, err := markOf(req, netns)
	if err == nil {
		_, err = outside.set() // first, because this process may be killed
	}
	if err != nil {
		return nil, err
	}
	net := networkRequest(req.Network)
	net.Outlet = !p.Rootless && !req.Network.Internal
	for i := range net.Subnets { // Podman adds a default gateway that does not exist
		if s := &net.Subnets[i]; s.Gateway == s.Prefix.Addr().Next() {
			s.Gateway = netip.Addr{}
		}
	}
	joined, err := p.join(ctx, net)
	if err != nil {
		return nil, err
	}
	ask := api.EndpointRequest{
		EndpointID: endpointOf(req), Owner: api.OwnerPodman, Namespace: netns, Network: req.Network.Name, Addresses: req.Addresses, Options: req.Network.Options,
		Name: req.Name, Aliases: req.Aliases, Labels: p.Labels(ctx, req.Container), NoNames: req.Network.NoDNS, Wait: addressTimeout,
	}
	if !req.MAC.IsZero() {
		ask.MAC = req.MAC.String()
	}
	if p.Rootless {
		if ask.Namespace, err = p.hold(netns); err != nil {
			return nil, err
		}
	}
	var got api.Endpoint
	both, joint := errgroup.WithContext(ctx)
	both.Go(func() (err error) {
		got, err = p.Client.JoinEndpoint(joint, ask)
		return notRunning(err)
	})
	if !req.Network.Internal {
		both.Go(func() error { return p.openOutlet(ctx, req, netns) }) // not joint: cancelling would leave half of the firewall rules
	}
	if err = both.Wait(); err == nil {
		err = outside.clear()
	}
	if err != nil {
		undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
		defer cancel()
		if left := client.Do(undo, p.Client, api.LeaveEndpoint, api.EndpointRef{EndpointID: ask.EndpointID}); !errors.Is(left, client.ErrNotRunning) {
			err = errors.Join(err, left)
		}
		return nil, errors.Join(err, p.closeOutlet(undo, req, netns))
	}
	m := memberOf(req.Network, got.Addresses)
	m.MTU = cmp.Or(m.MTU, joined.MTU) // another host may have set the option
	ipv6 := p.fitOutlet(req, netns, m)
	if !ipv6 && p.Rootless && req.Ports != nil && p.Pasta() {
		// pasta would accept IPv6 clients for the address and lose them. A refusal lets those of localhost try IPv4.
		got.Addresses = slices.DeleteFunc(got.Addresses, func(a netip.Prefix) bool { return a.Addr().Is6() })
	}
	return statusOf(req, got, ask.Labels), nil
}

func endpointOf(req netavark.Request) api.EndpointID {
	return api.EndpointID{Container: req.Container, Interface: req.Interface}
}

func statusOf(req netavark.Request, got api.Endpoint, labels map[string]string) netavark.Status {
	s := netavark.Status{Interface: req.Interface, MAC: got.MAC, Addresses: got.Addresses, Subnets: req.Network.Subnets}
	if req.Network.NoDNS || runtime.KeepsResolvers(labels) {
		return s
	}
	if !got.Intercepted { // a network's servers replace those of the host and of --dns
		s.NameServers = got.NameServers
	}
	for _, domain := range got.Search {
		s.Search = append(s.Search, strings.TrimSuffix(domain, "."))
	}
	return s
}

// teardown disconnects a container. Podman does not retry, so without a daemon teardown removes the interface itself and leaves a note for
// the next daemon. It fails if the container was not connected, but still removes what an interrupted setup has left.
func (p Plugin) teardown(ctx context.Context, req netavark.Request, netns string) error {
	outside, err := markOf(req, netns)
	if err != nil {
		return errors.Join(err, p.disconnect(ctx, req, netns))
	}
	was, err := outside.set()
	if was {
		err = fmt.Errorf("the container is not connected to the network %s, so there is nothing to disconnect", req.Network.Name)
	}
	return errors.Join(err, p.disconnect(ctx, req, netns))
}

// disconnect removes a container's interface and outlet, as far as they exist.
func (p Plugin) disconnect(ctx context.Context, req netavark.Request, netns string) error {
	err := client.Do(ctx, p.Client, api.LeaveEndpoint, api.EndpointRef{EndpointID: endpointOf(req)})
	if errors.Is(err, client.ErrNotRunning) {
		err = errors.Join(left.Record(p.Socket, endpointOf(req)), netlink.RemoveLink(netns, req.Interface))
	}
	rest, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*undoTimeout) // even if the daemon used up the timeout
	defer cancel()
	return errors.Join(err, p.closeOutlet(rest, req, netns))
}
