package check

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"time"

	mdns "github.com/miekg/dns"

	"weave.example/weave/internal/util/resolvconf"
	"weave.example/weave/internal/util/textfile"
)

const (
	topicNames = "DNS"
	queryTries = 2
	queryTime  = time.Second // timeout of each try
)

// names asks weave's name server, and those that it forwards to.
func names(ctx context.Context, asked Options) []Finding {
	return append(forwarded(ctx, asked), ownNames(ctx, asked)...)
}

// ownNames checks that the running daemon answers for its domain.
func ownNames(ctx context.Context, asked Options) []Finding {
	if asked.Domain == "" {
		return nil
	}
	if !asked.NameServer.IsValid() {
		return untried(topicNames, "only containers can ask weave's name server; 'weave trace' tries a name from one")
	}
	if err := ask(ctx, asked.NameServer, "weave-check."+asked.Domain, mdns.TypeA); err != nil {
		return problem(topicNames, fmt.Sprintf("weave's name server at %s %v: see 'weave status', and the rules of this host's firewall", asked.NameServer, err))
	}
	return fine(topicNames, fmt.Sprintf("weave's name server answers at %s", asked.NameServer))
}

// forwarded checks the name servers for other names. It asks for the servers of the root, which tells them nothing about this host.
func forwarded(ctx context.Context, asked Options) []Finding {
	const limited = "containers can resolve only weave's names"
	servers, err := asked.nameServers()
	switch {
	case err != nil:
		return warning(topicNames, fmt.Sprintf("%v: %s. Name servers can be given by --dns-upstream", err, limited))
	case len(servers) == 0:
		return warning(topicNames, asked.Resolv+" names no server: "+limited+". Servers can be given by --dns-upstream")
	}
	errs := make([]error, len(servers))
	var queries sync.WaitGroup
	for i, at := range servers {
		queries.Go(func() { errs[i] = ask(ctx, at, ".", mdns.TypeNS) })
	}
	queries.Wait()
	var working, faults []string
	for i, at := range servers {
		name := strings.TrimSuffix(at.String(), ":53")
		if errs[i] == nil {
			working = append(working, strings.Trim(name, "[]"))
		} else {
			faults = append(faults, fmt.Sprintf("the name server %s %v", name, errs[i]))
		}
	}
	var found []Finding
	follows := "containers may resolve only weave's names"
	if len(working) > 0 {
		found = fine(topicNames, "other names are forwarded to "+strings.Join(working, ", "))
		follows = "lookups may be slow"
	}
	if len(faults) > 0 {
		text := fmt.Sprintf("%s: %s. Correct %s, or give others by --dns-upstream", strings.Join(faults, ", and "), follows, asked.Resolv)
		found = append(found, Finding{Warning, topicNames, text})
	}
	return found
}

// nameServers returns the servers for names that are not weave's.
func (o Options) nameServers() ([]netip.AddrPort, error) {
	if len(o.Upstreams) > 0 {
		return o.Upstreams, nil
	}
	raw, err := textfile.Read(o.Resolv, resolvconf.MaxSize)
	var servers []netip.AddrPort
	for _, a := range resolvconf.Parse(textfile.Lenient(raw)).Servers {
		servers = append(servers, netip.AddrPortFrom(a, 53))
	}
	return servers, err
}

// ask sends a query. The error says what the server does instead of answering it.
func ask(ctx context.Context, server netip.AddrPort, name string, kind uint16) (err error) {
	client := &mdns.Client{Timeout: queryTime}
	query := new(mdns.Msg).SetQuestion(mdns.Fqdn(name), kind)
	for range queryTries {
		var reply *mdns.Msg
		if reply, _, err = client.ExchangeContext(ctx, query, server.String()); err != nil {
			continue
		}
		if reply.Rcode != mdns.RcodeSuccess && reply.Rcode != mdns.RcodeNameError {
			return fmt.Errorf("answers %s", mdns.RcodeToString[reply.Rcode])
		}
		return nil
	}
	return errSilent
}

var errSilent = errors.New("does not answer")
