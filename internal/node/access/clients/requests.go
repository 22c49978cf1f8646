package clients

import (
	"cmp"
	"context"
	"crypto/ecdh"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/ipam"
	"weave.example/weave/peer"
	"weave.example/weave/peer/clients"
	"weave.example/weave/stack/gateway"
)

// addressTimeout limits the wait for an address. Unlike a container, a client does not wait until one becomes free.
const addressTimeout = 5 * time.Second

// A Manager adds and removes clients, and registers their names. The Catalogue cannot, because the name server reads it.
type Manager struct {
	*Catalogue
	Names *names.Server // nil if names are not served

	named   map[string][]netip.Prefix // the addresses whose names are registered, by owner ID
	refused bool                      // some of named are not
}

// NewManager returns the Manager of a catalogue.
func NewManager(c *Catalogue, served *names.Server) *Manager {
	return &Manager{Catalogue: c, Names: served, named: map[string][]netip.Prefix{}}
}

// AddClient implements api.AddClient.
func (c *Manager) AddClient(ctx context.Context, req api.ClientRequest) (api.ClientConfig, error) {
	var id [16]byte
	_, _ = rand.Read(id[:]) // crypto/rand never fails
	client := clients.Client{
		ID: hex.EncodeToString(id[:]), Name: strings.ToLower(req.Name), Key: req.PublicKey, Routes: req.Routes, Exit: req.Exit,
		Secret: c.commonSecret(), Expires: expiry(req.Lifetime),
	}
	var err error
	if client.Networks, err = c.grant(client, req.Networks); err != nil {
		return api.ClientConfig{}, err
	}
	if err := c.check(&client); err != nil {
		return api.ClientConfig{}, api.Invalid(err.Error())
	}
	owner := OwnerID(client.ID)
	c.adding.Store(owner, true)
	defer c.wake(ctx) // frees the address if the client was not added
	defer c.adding.Delete(owner)
	var address netip.Prefix
	take := func(ctx context.Context) (err error) {
		address, err = c.allocate(ctx, owner, client.Name, req.Subnet)
		return err
	}
	free := func(ctx context.Context) error {
		c.Addresses.GiveBack(ctx, owner, []netip.Prefix{address})
		return nil
	}
	done, err := c.Addresses.Obtain(ctx, take, free)
	if err != nil {
		return api.ClientConfig{}, err
	}
	defer done()
	client.Addrs, client.Resolver = c.Addresses.Cfg.PodDual([]netip.Prefix{address}), c.Addresses.Cfg.Range.Masked().Addr()
	r, err := c.loop.Call(context.WithoutCancel(ctx), clients.Add{Client: client})
	if err = refusal(r, err); err != nil {
		return api.ClientConfig{}, err
	}
	config, err := c.configOf(&r.Client)
	if err = errors.Join(err, c.Store.Update(nil), ctx.Err()); err != nil { // nobody gets the private key
		_, _ = c.loop.Call(context.WithoutCancel(ctx), clients.Remove{Name: client.Name})
		return api.ClientConfig{}, fmt.Errorf("the client was not added: %w", err)
	}
	return config, nil
}

// check returns an error for the user if a client cannot be added.
func (c *Manager) check(client *clients.Client) error {
	if err := cmp.Or(clients.CheckName(client.Name), clients.CheckRoutes(client.Routes), client.CheckNetworks()); err != nil {
		return err
	}
	if c.Addresses == nil {
		return errors.New("this host allocates no addresses: add the client on a host with an --ipalloc-range")
	}
	if c.Mesh.View.Load().Self.Ephemeral > 0 {
		return errors.New("this host is ephemeral, and a client's address must outlast it: add the client on a lasting host")
	}
	if why := c.loop.View().Conflict(client); why != "" {
		return errors.New(why)
	}
	if slices.ContainsFunc(c.Names.Lookup(client.Name), isForeign) {
		return fmt.Errorf("a container or host is called %s already: choose another name", client.Name)
	}
	for _, subnet := range c.Subnets() {
		if i := slices.IndexFunc(client.Routes, subnet.Overlaps); i >= 0 {
			return fmt.Errorf("the route %s overlaps %s, the address range of containers: a site needs other subnets", client.Routes[i], subnet)
		}
	}
	return nil
}

// allocate returns an address for a new client.
func (c *Manager) allocate(ctx context.Context, owner, name string, subnet netip.Prefix) (netip.Prefix, error) {
	waiting, cancel := context.WithTimeout(ctx, addressTimeout)
	defer cancel()
	address, err := c.Addresses.Allocate(waiting, owner, subnet)
	if err != nil && waiting.Err() != nil && ctx.Err() == nil {
		return address, api.Invalid(fmt.Sprintf("no address for the client: %v; see 'weave status ipam', and remove a client or a container, or give another --subnet", err))
	}
	if err != nil {
		return address, err
	}
	// The address is in the client's file, so it must never be replaced.
	return address, c.Addresses.Send(ctx, ipam.Describe{OwnerID: owner, Name: "client " + name, Chosen: []netip.Addr{address.Addr()}})
}

// commonSecret returns the first of the passwords that most hosts accept, or 0 if there is none.
func (c *Catalogue) commonSecret() (best peer.SecretID) {
	most := -1
	for _, s := range c.Accepted() {
		hosts := 0
		for _, p := range c.Mesh.View.Load().Peers {
			if slices.Contains(p.Secrets, s.ID) {
				hosts++
			}
		}
		if s != peer.NoPassword && hosts > most {
			best, most = s.ID, hosts
		}
	}
	return best
}

// configOf returns the configuration of a client.
func (c *Manager) configOf(client *clients.Client) (api.ClientConfig, error) {
	private, ok := c.privateKey(client.Identity())
	if !ok {
		return api.ClientConfig{}, errors.New("the password has just changed: try again")
	}
	key, _ := ecdh.X25519().NewPrivateKey(private[:]) // fails only for other lengths
	out := api.ClientConfig{
		Name: client.Name, Addresses: addressesOf(client.Addrs), MTU: gateway.MTU, HostKey: [32]byte(key.PublicKey().Bytes()),
		Endpoint: c.Endpoint(), Port: c.Mesh.View.Load().Self.Port,
	}
	if c.Names != nil {
		out.DNS, out.Domain = client.Resolver, strings.TrimSuffix(c.Names.Cfg.Domain.String(), ".")
	}
	out.ClientAccess = c.accessOf(client)
	for _, route := range client.Routes {
		if what := c.HostsIn(route); what != "" {
			out.Warnings = append(out.Warnings, fmt.Sprintf("the route %s overlaps %s. Containers now reach that LAN only through %s, and not at all "+
				"while it is offline or in another place. If you did not mean that, run 'weave client remove %[3]s'", route, what, client.Name))
		}
	}
	if client.Secret == 0 {
		out.Warnings = append(out.Warnings, "the network has no password, so only this host answers the client: after 'weave invite', all hosts answer new clients")
	}
	return out, nil
}

// accessOf returns a client's networks, and what it sends through the tunnel: those, the sites in its subnet, and the name server.
func (c *Manager) accessOf(client *clients.Client) (out api.ClientAccess) {
	add := func(p netip.Prefix) bool {
		lacks := !covers(out.AllowedIPs, p) && (p.Addr().Is4() || len(client.Addrs) > 1)
		if lacks {
			out.AllowedIPs = append(slices.DeleteFunc(out.AllowedIPs, p.Overlaps), p)
		}
		return lacks
	}
	if client.Exit { // also without an IPv6 address, or IPv6 would bypass the tunnel
		out.AllowedIPs = []netip.Prefix{netip.PrefixFrom(netip.IPv4Unspecified(), 0), netip.PrefixFrom(netip.IPv6Unspecified(), 0)}
	} else if !client.Apart() {
		out.AllowedIPs = masked(client.Addrs)
	}
	for _, g := range client.Networks {
		out.Networks = append(out.Networks, g.Name)
		for _, p := range g.Subnets {
			add(p)
		}
	}
	for _, s := range c.All() {
		for _, p := range s.Routes {
			if s.ID != client.ID && s.Fault == "" && !client.Apart() && client.Addrs[0].Contains(s.Addrs[0].Addr()) && add(p) {
				out.Sites = append(out.Sites, p)
			}
		}
	}
	if c.Names != nil {
		out.AllowedIPs = append(out.AllowedIPs, netip.PrefixFrom(client.Resolver, client.Resolver.BitLen()))
	}
	return out
}

// RemoveClient implements api.RemoveClient.
func (c *Manager) RemoveClient(ctx context.Context, name string) error {
	_, err := c.change(ctx, clients.Remove{Name: strings.ToLower(name)})
	return err
}

// DisableClient implements api.DisableClient.
func (c *Manager) DisableClient(ctx context.Context, name string) error {
	_, err := c.change(ctx, clients.Disable{Name: strings.ToLower(name)})
	return err
}

// EnableClient implements api.EnableClient.
func (c *Manager) EnableClient(ctx context.Context, name string, lifetime *api.Lifetime) error {
	_, err := c.change(ctx, enabling(name, lifetime))
	return err
}

// GrantNetworks implements api.GrantNetworks.
func (c *Manager) GrantNetworks(ctx context.Context, req api.GrantRequest) (_ api.ClientGrant, err error) {
	in, all := enabling(req.Name, req.Lifetime), c.All()
	var was clients.Client
	if i := slices.IndexFunc(all, func(s clients.Status) bool { return s.Name == in.Name }); i >= 0 {
		was = all[i].Client
		if in.Networks, err = c.grant(was, req.Networks); err != nil {
			return api.ClientGrant{}, err
		}
	}
	now, err := c.change(ctx, in)
	if err != nil {
		return api.ClientGrant{}, err
	}
	return api.ClientGrant{ClientAccess: c.accessOf(&now), Exit: now.Exit, Endpoint: c.Endpoint()}, nil
}

// enabling returns the input that admits a client again.
func enabling(name string, lifetime *api.Lifetime) clients.Enable {
	in := clients.Enable{Name: strings.ToLower(name)}
	if lifetime != nil {
		in.Expires = new(expiry(*lifetime))
	}
	return in
}

// change passes a request to the core and waits until its result is on disk. It returns the changed client.
func (c *Manager) change(ctx context.Context, in clients.Input) (clients.Client, error) {
	r, err := c.loop.Call(ctx, in)
	if err = refusal(r, err); err != nil {
		return r.Client, err
	}
	if err := c.Store.Update(nil); err != nil {
		return r.Client, fmt.Errorf("the change is in force, but this host may forget it when it restarts: %w", err)
	}
	return r.Client, nil
}

// refusal returns the error in a reply.
func refusal(r clients.Reply, err error) error {
	if err == nil && r.Fault != "" {
		return api.Invalid(r.Fault)
	}
	return err
}

// expiry returns the end of a lifetime that starts now. Zero means never for both.
func expiry(lifetime api.Lifetime) time.Time {
	if lifetime == 0 {
		return time.Time{}
	}
	return time.Now().Add(time.Duration(lifetime))
}

func addressesOf(list []netip.Prefix) (out []netip.Addr) {
	for _, p := range list {
		out = append(out, p.Addr())
	}
	return out
}
