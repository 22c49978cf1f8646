package access

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	overlay "weave.example/weave/stack/host"
)

const dialTimeout = 10 * time.Second

// Programs leads the host's programs to containers.
type Programs struct {
	*Locator
	// TestPolicy implements api.TestPolicy.
	TestPolicy func(context.Context, api.Flow) (api.PolicyVerdict, error)
	// AskServer refers lookups in the default network to the name server, which the programs must be able to reach.
	AskServer bool
}

// forPrograms resolves a name or an address for a program on this host, and makes sure that the host can reach it until ctx ends.
func (pr *Programs) forPrograms(ctx context.Context, to api.Destination) ([]netip.Addr, error) {
	p, err := pr.lookup(to)
	switch {
	case err != nil:
		return nil, api.Invalid(err.Error())
	case p.Segment != 0:
		return p.Addrs, pr.Host.visit(ctx, p.Name)
	case pr.Stack.Route(p.Addrs[0]).Possible && !slices.ContainsFunc(p.Addrs, pr.inSharedNetwork):
		return p.Addrs, pr.ensureExposed(ctx)
	}
	return pr.reachableAddrs(ctx, p.Addrs)
}

// dial implements api.Dial.
func (pr *Programs) dial(ctx context.Context, q api.DialRequest) (net.Conn, error) {
	addrs, err := pr.forPrograms(ctx, q.Destination)
	if err != nil {
		return nil, err
	}
	to := overlay.WithPort(addrs, q.Port)
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	c, err := overlay.DialFirst(ctx, "tcp", to, func(ctx context.Context, _ string, at netip.AddrPort) (net.Conn, error) {
		c, err := pr.Stack.Dial(ctx, at)
		if errors.Is(err, context.DeadlineExceeded) {
			return nil, fmt.Errorf("%s does not answer", at)
		}
		return c, err
	})
	if err != nil {
		return nil, api.Invalid(err.Error())
	}
	return c, nil
}

// ping implements api.Ping.
func (pr *Programs) ping(ctx context.Context, to api.Destination) (echo api.Echo, err error) {
	addrs, err := pr.forPrograms(ctx, to)
	if err != nil {
		return echo, err
	}
	echo.From = addrs[0]
	echo.RTT, err = pr.Stack.Ping(ctx, addrs[0])
	return echo, err
}

// ensureExposed returns an error unless the host has or gets an address in the default network.
func (pr *Programs) ensureExposed(ctx context.Context) error {
	if err := pr.Host.Demand(ctx); err != nil || len(pr.Host.Exposed()) > 0 {
		return err
	}
	return api.Invalid(noAddress + "'weave expose' first")
}

// reachableAddrs returns the addresses of the default network whose replies can reach the host. It exposes the host if some need that.
func (pr *Programs) reachableAddrs(ctx context.Context, addrs []netip.Addr) ([]netip.Addr, error) {
	far := func(a netip.Addr) bool { return !pr.Reachable(a) }
	near := slices.DeleteFunc(slices.Clone(addrs), far)
	if len(near) == len(addrs) {
		return near, nil
	}
	if err := pr.ensureExposed(ctx); err != nil && len(near) == 0 {
		return nil, err
	}
	all := slices.DeleteFunc(slices.Clone(addrs), far)
	if len(all) == 0 {
		return nil, api.Invalid(fmt.Sprintf("%s is in no subnet that this host is in: %s first, or 'weave expose ADDRESS/LENGTH' with a free address of its subnet",
			addrs[0], pr.ExposeAdvice(addrs[0])))
	}
	return all, nil
}

// lookup resolves a word for the host's programs. The result has the addresses of fit holders, only those of IPv4 if there are any, and first
// those in the host's subnets.
func (pr *Programs) lookup(to api.Destination) (Location, error) {
	return pr.lookupIn(to, pr.Holders)
}

func (pr *Programs) lookupIn(to api.Destination, holders func(directory.Ref) []dns.Record) (Location, error) {
	p, err := pr.locateNearest(to.Host, to.Network, holders)
	if slices.ContainsFunc(p.Addrs, netip.Addr.Is4) {
		p.Addrs = slices.DeleteFunc(p.Addrs, netip.Addr.Is6)
	}
	far := func(a netip.Addr) bool { return !within(pr.Host.Exposed(), a) }
	fit := pr.Fit(p)
	p.Addrs = append(slices.DeleteFunc(slices.Clone(fit), far), slices.DeleteFunc(fit, func(a netip.Addr) bool { return !far(a) })...)
	return p, err
}

// locateNearest is like Locate, but knows dns.NearestPrefix. Whatever has the whole word as its name comes first.
func (pr *Programs) locateNearest(word, network string, holders func(directory.Ref) []dns.Record) (Location, error) {
	p, err := pr.Locate(word, network, holders)
	rest, ok := cutNearest(word)
	if !ok || !IsUnknown(err) {
		return p, err
	}
	p, err = pr.Locate(rest, network, holders)
	p.Addrs = pr.Names.Nearest(p.names, p.Addrs)
	return p, err
}

// cutNearest returns a word without dns.NearestPrefix, and reports whether it had that before a name.
func cutNearest(word string) (rest string, ok bool) {
	label, rest, _ := strings.Cut(word, ".")
	if !strings.EqualFold(label+".", dns.NearestPrefix) || rest == "" || directory.Literal(rest).Addr.IsValid() {
		return word, false
	}
	return rest, true
}

// lookupName implements api.LookupName. Scripts ask it whether a name is registered, so only the name server answers for a word that could
// be such a name and is no ID.
func (pr *Programs) lookupName(_ context.Context, q api.NameRef) ([]netip.Addr, error) {
	listed := false // the directory has answered
	p, err := pr.lookupIn(api.Destination{Host: q.Name, Network: q.Network}, func(ref directory.Ref) []dns.Record {
		if all := pr.Names.Lookup(ref.Name); ref.Host == "" && len(all) > 0 {
			return all
		}
		_, by := pr.Directory().Find(ref)
		listed = ref.Addr.IsValid() || by == directory.ByID || by == directory.ByIDPrefix || strings.ContainsAny(q.Name, "/@")
		if !listed {
			return nil
		}
		return pr.Holders(ref)
	})
	missing := IsUnknown(err)
	inNetwork := pr.parse(q.Name).Network != "" || q.Network != "" || p.Name != "" // the word, the request or the answer names one
	switch {
	case err != nil && (!missing || strings.Contains(q.Name, "@")):
		return nil, api.Invalid(err.Error())
	case pr.Names == nil && !listed:
		return nil, &api.Error{Kind: api.KindUnsupported, Text: api.NoNames}
	case pr.AskServer && !listed && !inNetwork && (missing || len(pr.Host.View().Joined()) == 0):
		return nil, &api.Error{Kind: api.KindUnsupported, Text: "this host's programs ask its name server"}
	}
	return slices.DeleteFunc(p.Addrs, netip.Addr.Is6), nil // an empty list is a valid answer
}
