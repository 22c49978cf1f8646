package trace

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"os"
	"strings"
	"time"

	mdns "github.com/miekg/dns"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/node/observe/trace/diagnosis"
	"weave.example/weave/internal/util/resolvconf"
)

const (
	maxServers   = 3   // C libraries ignore further ones
	maxSearch    = 32  // domains
	maxAddresses = 256 // in the result of a lookup
	answerSize   = 4096

	queryAttempts = 2
	roundTimeout  = 1500 * time.Millisecond // for one attempt at all servers
	lookupTimeout = 6500 * time.Millisecond // for all queries of a lookup
)

// resolver is a stub resolver with a container's configuration.
type resolver struct {
	conf    *mdns.ClientConfig
	servers []netip.Addr // at least one
}

// An exchange sends a query to the resolver's server with an index, and returns the answer.
type exchange func(server int, q *mdns.Msg) (*mdns.Msg, error)

// parseResolver returns the resolver that the text of a resolv.conf(5) configures.
func parseResolver(text string) resolver {
	conf := resolvconf.Parse(text)
	r := resolver{conf: &mdns.ClientConfig{Search: conf.Search[:min(len(conf.Search), maxSearch)], Ndots: conf.Ndots}}
	servers := conf.ServersOrDefault()
	for _, a := range servers[:min(len(servers), maxServers)] {
		r.servers = append(r.servers, a.Unmap().WithZone(""))
	}
	return r
}

// resolve tries a name with the search list. Like glibc, it gives up that list if no server answers, and still tries the name as it is.
// It asks for IPv6 addresses only if a name has no others.
func (r resolver) resolve(name string, send exchange) (l diagnosis.Lookup) {
	for _, full := range r.conf.NameList(name) {
		if _, valid := mdns.IsDomainName(full); !valid || l.Unanswered != "" && full != mdns.Fqdn(name) {
			continue
		}
		for _, kind := range []uint16{mdns.TypeA, mdns.TypeAAAA} {
			answer, server, err := r.ask(new(mdns.Msg).SetQuestion(full, kind).SetEdns0(answerSize, false), send)
			if l.Server, l.Failure = server, failureOf(answer, err); err != nil {
				l.Unanswered = strings.TrimSuffix(full, ".")
				break
			}
			if answer.Truncated {
				return diagnosis.Lookup{Skipped: "the answer is too long for UDP"}
			}
			if l.Addresses = addressesIn(answer); l.Addresses != nil {
				l.Failure = ""
				return l
			}
			if answer.Rcode != mdns.RcodeSuccess {
				break
			}
		}
	}
	return l
}

// ask tries the servers in order until one decides a query. Failing that, it returns a refusal, or else the first server's error.
func (r resolver) ask(q *mdns.Msg, send exchange) (answer *mdns.Msg, server netip.Addr, err error) {
	for range queryAttempts {
		for i, a := range r.servers {
			m, failed := send(i, q)
			if err = cmp.Or(err, failed); failed != nil {
				continue
			}
			if answer, server = m, a; m.Rcode == mdns.RcodeSuccess || m.Rcode == mdns.RcodeNameError {
				break
			}
		}
		if answer != nil {
			return answer, server, nil
		}
	}
	return nil, r.servers[0], err
}

// failureOf says what a server has done, for the case that it has given no address.
func failureOf(answer *mdns.Msg, err error) string {
	errno, reported := errors.AsType[unix.Errno](err)
	switch {
	case reported:
		return "cannot be reached: " + errno.Error()
	case err != nil:
		return "does not answer"
	case answer.Rcode == mdns.RcodeSuccess || answer.Rcode == mdns.RcodeNameError:
		return "does not know the name"
	}
	return "answers " + cmp.Or(mdns.RcodeToString[answer.Rcode], "with an error")
}

func addressesIn(answer *mdns.Msg) (all []netip.Addr) {
	for _, record := range answer.Answer {
		var ip []byte
		switch r := record.(type) {
		case *mdns.A:
			ip = r.A
		case *mdns.AAAA:
			ip = r.AAAA
		}
		if a, ok := netip.AddrFromSlice(ip); ok {
			all = append(all, a.Unmap())
		}
	}
	return all
}

// over returns an exchange for one lookup that uses a UDP socket for each server.
func (r resolver) over(ctx context.Context, sockets []*os.File) exchange {
	began := time.Now()
	return func(server int, q *mdns.Msg) (*mdns.Msg, error) {
		f := sockets[server]
		packet, err := q.Pack()
		deadline := time.Now().Add(min(roundTimeout/time.Duration(len(sockets)), lookupTimeout-time.Since(began)))
		connect := func(fd int) error { return unix.Connect(fd, sockaddr(r.servers[server], 53)) }
		if err := cmp.Or(err, ctx.Err(), f.SetDeadline(deadline), control(f, connect)); err != nil {
			return nil, err
		}
		if _, err := f.Write(packet); err != nil {
			return nil, err
		}
		for buf := make([]byte, answerSize); ; {
			n, err := f.Read(buf)
			if err != nil {
				return nil, err
			}
			if m := new(mdns.Msg); m.Unpack(buf[:n]) == nil && m.Response && m.Id == q.Id {
				return m, nil
			}
		}
	}
}
