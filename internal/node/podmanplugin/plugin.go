package podmanplugin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netavark"
	"weave.example/weave/runtime/netlink"
)

const (
	patience = 10 * time.Second       // for the daemon; Podman waits, with all other changes of networks
	undoTime = 5 * time.Second        // for taking back what failed halfway
	bootPoll = 200 * time.Millisecond // for weave, while the machine starts
)

// owner is who asks for endpoints, as the daemon has it.
const owner = "netavark"

// Plugin is one call.
type Plugin struct {
	Client   *api.Client
	Version  string
	Booting  func() bool // weave runs on this host, but does not yet since the machine started
	Rootless bool
	Socket   string   // of the daemon: who leaves while none runs is noted beside it
	Holder   []string // the command that runs Hold, for a namespace's path
	// Labels finds those of a container, which Podman does not tell, and keeps locked.
	Labels func(ctx context.Context, id string) map[string]string
}

// Run does what args say, with the request on in, and writes the answer to out. What it returns is the process's exit code.
func (p Plugin) Run(ctx context.Context, args []string, in io.Reader, out io.Writer) int {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	reply, err := p.answer(ctx, args, in)
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("weave did not do it within %v; try again, and see 'weave status' (%w)", patience, err)
	}
	code := 0
	if err != nil {
		reply, code = netavark.Refusal(err), 1
	}
	if reply != nil {
		_ = json.NewEncoder(out).Encode(reply) // who asked has gone
	}
	return code
}

func (p Plugin) answer(ctx context.Context, args []string, in io.Reader) (any, error) {
	command, netns := "", ""
	if len(args) > 0 {
		command = args[0]
	}
	if len(args) > 1 {
		netns = args[1]
	}
	switch {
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

// create makes a network, or joins the one that other hosts have.
func (p Plugin) create(ctx context.Context, in io.Reader) (any, error) {
	net, err := netavark.ReadNetwork(in)
	if err != nil {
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

// join asks the daemon for a network, and waits for the daemon after a boot.
func (p Plugin) join(ctx context.Context, req api.NetworkRequest) (made api.Network, err error) {
	booting := p.Booting()
	for {
		made, err = p.Client.JoinNetwork(ctx, req)
		if !booting || !errors.Is(err, api.ErrNotRunning) {
			break
		}
		select {
		case <-ctx.Done():
			return made, notRunning(err)
		case <-time.After(bootPoll):
		}
	}
	return made, notRunning(err)
}

// notRunning says what to do about a daemon that is not there.
func notRunning(err error) error {
	if errors.Is(err, api.ErrNotRunning) {
		return errors.New("weave is not running: start it with 'weave launch'")
	}
	return err
}

// setup gives a container its place in a network.
func (p Plugin) setup(ctx context.Context, req netavark.Request, netns string) (any, error) {
	net := networkRequest(req.Network)
	for i := range net.Subnets { // Podman adds one where nobody is
		if s := &net.Subnets[i]; s.Gateway == s.Prefix.Addr().Next() {
			s.Gateway = netip.Addr{}
		}
	}
	if _, err := p.join(ctx, net); err != nil {
		return nil, err
	}
	ask := api.EndpointRequest{
		EndpointID: endpointOf(req), Owner: owner, Namespace: netns, Network: req.Network.Name, Addresses: req.Addresses, Options: req.Network.Options,
		Name: req.Name, Aliases: req.Aliases, Labels: p.Labels(ctx, req.Container), NoNames: req.Network.NoDNS,
	}
	if !req.MAC.IsZero() {
		ask.MAC = req.MAC.String()
	}
	if p.Rootless {
		var err error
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
		both.Go(func() error { return openOutlet(ctx, req, netns) }) // to its end: half a firewall would be left
	}
	if err := both.Wait(); err != nil {
		undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTime)
		defer cancel()
		return nil, errors.Join(err, ignoreNotRunning(p.Client.LeaveEndpoint(undo, ask.EndpointID)), closeOutlet(undo, req, netns))
	}
	return statusOf(req, got, ask.Labels), nil
}

func endpointOf(req netavark.Request) api.EndpointID {
	return api.EndpointID{Container: req.Container, Interface: req.Interface}
}

func statusOf(req netavark.Request, got api.Endpoint, labels map[string]string) netavark.Status {
	s := netavark.Status{Interface: req.Interface, MAC: got.MAC, Addresses: got.Addresses}
	if req.Network.NoDNS || labels[runtime.LabelDNS] == "false" {
		return s
	}
	s.NameServers = got.NameServers
	for _, domain := range got.Search {
		s.Search = append(s.Search, strings.TrimSuffix(domain, "."))
	}
	return s
}

// teardown takes it away. Without a daemon we do what the kernel is told of that, and the next daemon hears the rest: Podman does not ask again.
func (p Plugin) teardown(ctx context.Context, req netavark.Request, netns string) error {
	err := p.Client.LeaveEndpoint(ctx, endpointOf(req))
	if errors.Is(err, api.ErrNotRunning) {
		err = errors.Join(api.LeaveLater(p.Socket, endpointOf(req)), netlink.RemoveLink(netns, req.Interface))
	}
	rest, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTime) // whatever time the daemon took
	defer cancel()
	return errors.Join(err, closeOutlet(rest, req, netns))
}

func ignoreNotRunning(err error) error {
	if errors.Is(err, api.ErrNotRunning) {
		return nil
	}
	return err
}
