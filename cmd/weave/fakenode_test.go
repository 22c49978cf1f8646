package main

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"weave.example/weave/cmd/weave/cli/clitest"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/server"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/observe"
)

// fakeStateFile is the file by which package launch recognizes a host that has been launched.
const fakeStateFile = "weave.db"

// fakeNode replaces internal/node: a daemon with an API and a state file, but no network.
type fakeNode struct {
	mu       sync.Mutex
	cfg      config.Config
	attached []api.Container
	policy   string
	stop     context.CancelFunc
}

// runFakeNode replaces node.Run. It fails at once for the nickname "fails" and never becomes ready for "unready".
func runFakeNode(ctx context.Context, cfg config.Config) error {
	if cfg.Nickname == "fails" {
		return errors.New("told to fail")
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	n := &fakeNode{cfg: cfg, stop: stop}
	if err := os.WriteFile(filepath.Join(cfg.Paths.State, fakeStateFile), nil, 0o600); err != nil {
		return err
	}
	s, err := server.Listen(server.Config{
		Socket: filepath.Join(cfg.Paths.Run, api.SocketName), HTTPAddr: cfg.Listeners.HTTP, StatusAddr: cfg.Listeners.Status,
		Instance: cfg.Instance, Log: cfg.Log,
	}, n.operations())
	if err != nil {
		return err
	}
	return s.Run(ctx)
}

// operations includes a proxy only for the nickname "proxied", and clients only for "gateway".
func (n *fakeNode) operations() []api.Handler {
	all := append(observe.StatusOperations(n.describe),
		api.Connect.By(n.Connect), api.Forget.By(func(context.Context, api.Targets) (api.Warnings, error) { return nil, nil }),
		api.Attach.By(n.Attach), api.Detach.By(n.Detach), api.ListContainers.By(n.Containers),
		api.SetPolicy.By(n.SetPolicy), api.Query(api.ClearPolicy, n.ClearPolicy), api.Query(api.GetPolicyStatus, n.PolicyStatus),
		api.TestPolicy.By(n.TestPolicy),
		api.Query(api.GetPolicy, func(ctx context.Context) (string, error) {
			s, err := n.PolicyStatus(ctx)
			return s.Text, err
		}),
		api.Action(api.Stop, func(context.Context, api.None) error {
			n.stop()
			return nil
		}),
		api.Action(api.Reset, func(context.Context, api.ResetRequest) error {
			defer n.stop()
			return os.Remove(filepath.Join(n.cfg.Paths.State, fakeStateFile))
		}),
	)
	switch n.cfg.Nickname {
	case "proxied":
		all = append(all, api.Value(api.GetProxyAddresses, func() []string { return []string{"tcp://0.0.0.0:12375", "unix:///run/weave/weave.sock"} }))
	case "gateway":
		all = append(all, (&clitest.Clients{}).Operations()...)
	}
	return all
}

// resetFakeNode replaces node.Reset.
func resetFakeNode(_ context.Context, stateDir, _ string, _ bool) error {
	return os.Remove(filepath.Join(stateDir, fakeStateFile))
}

func (n *fakeNode) describe(context.Context, api.Scope) *api.Description {
	n.mu.Lock()
	defer n.mu.Unlock()
	r := &api.Description{Ready: n.cfg.Nickname != "unready", Version: api.Version}
	r.Router.Mesh = api.Mesh{
		Protocol: "weave", ProtocolMinVersion: 1, ProtocolMaxVersion: 1, Encryption: len(n.cfg.Passwords) > 0,
		PeerDiscovery: !n.cfg.NoDiscovery, Name: n.cfg.Name, NickName: n.cfg.Nickname, Port: n.cfg.Port,
		Targets: n.cfg.Peers,
	}
	r.Router.Peers = []api.Peer{{Name: "02:00:00:00:00:01", NickName: n.cfg.Nickname}}
	if n.cfg.Resume {
		r.Router.Targets = []string{"resumed"}
	}
	if n.cfg.Host.IsValid() {
		r.Router.Interface = n.cfg.Host.String()
	}
	return r
}

func (n *fakeNode) Connect(_ context.Context, q api.Targets) (api.Warnings, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if q.Replace {
		n.cfg.Peers = nil
	}
	var bad []error
	for _, target := range q.Peers {
		if _, _, err := api.ParseTarget(target); err != nil {
			bad = append(bad, err)
		} else {
			n.cfg.Peers = append(n.cfg.Peers, target)
		}
	}
	if bad != nil {
		return nil, api.Invalid(errors.Join(bad...).Error())
	}
	return nil, nil
}

func (n *fakeNode) Attach(_ context.Context, req api.AttachRequest) (api.AttachReply, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch req.Target {
	case "dead":
		return api.AttachReply{}, api.Invalid("Container dead died")
	case "absent":
		return api.AttachReply{}, &api.Error{Kind: api.KindNotFound, Text: "nobody sees this"}
	}
	list, err := prefixes(req)
	if err != nil {
		return api.AttachReply{}, err
	}
	n.attached = append(n.attached, api.Container{
		ID: req.Target, MAC: net.HardwareAddr{2, 0, 0, 0, 0, 1}, Addresses: list,
	})
	return api.AttachReply{Addresses: list}, nil
}

func (n *fakeNode) Detach(_ context.Context, req api.AttachRequest) (api.AttachReply, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.attached = nil
	list, err := prefixes(req)
	return api.AttachReply{Addresses: list}, err
}

func (n *fakeNode) Containers(_ context.Context, q api.ContainersRequest) (api.ContainerList, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	var list api.ContainerList
	if slices.Contains(q.Names, "nobody") {
		list.Warnings = api.Warnings{"no such container: nobody"}
	}
	if len(q.Names) == 0 || slices.Contains(q.Names, "c1") {
		list.Containers = n.attached
	}
	return list, nil
}

// prefixes returns the addresses of a request. It fails if one must be allocated, which this node cannot do.
func prefixes(req api.AttachRequest) ([]netip.Prefix, error) {
	var out []netip.Prefix
	for _, a := range req.Addresses {
		if a.Allocate {
			return nil, api.Invalid(api.NoAllocation)
		}
		out = append(out, a.Prefix)
	}
	return out, nil
}

// SetPolicy accepts only policies that begin with a group.
func (n *fakeNode) SetPolicy(_ context.Context, q api.PolicySource) (api.Warnings, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !strings.HasPrefix(q.Text, "group ") {
		return nil, api.Invalid("line 1: unknown word\nline 2: there is no group \"db\"")
	}
	n.policy = q.Text
	return []string{"the policy is not enforced on this host yet: no nf_tables"}, nil
}

func (n *fakeNode) ClearPolicy(context.Context) (api.Warnings, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.policy = ""
	return nil, nil
}

func (n *fakeNode) PolicyStatus(context.Context) (api.PolicyStatus, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.policy == "" {
		return api.PolicyStatus{}, nil
	}
	return api.PolicyStatus{
		Version: 3, Author: "02:00:00:00:00:01(one)", SetAt: time.Unix(1e9, 0), Text: n.policy, Default: "deny",
		Groups: []api.PolicyGroup{{Name: "web", Addresses: 2}},
		Rules:  []api.PolicyRule{{Line: 2, PolicyCount: api.PolicyCount{Text: "allow web -> * tcp 80", Packets: 7, Bytes: 420}}},
		Other:  []api.PolicyCount{{Text: "default", Packets: 1, Bytes: 60}},
	}, nil
}

func (n *fakeNode) TestPolicy(_ context.Context, q api.Flow) (api.PolicyVerdict, error) {
	from, to, service := q.From, q.To, q.Service
	if from == "nobody" {
		return api.PolicyVerdict{}, api.Invalid("there is no container")
	}
	v := api.PolicyVerdict{
		From: api.PolicyEnd{Name: from, Address: "10.0.0.1", Peer: "02:00:00:00:00:01(one)", Groups: []string{"web", "all"}},
		To:   api.PolicyEnd{Address: to}, Service: service,
	}
	if service == "80" {
		v.Allowed, v.Line, v.Rule = true, 2, "allow web -> * tcp 80"
	}
	return v, nil
}
