package netnstests

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	mdns "github.com/miekg/dns"
	"github.com/vishvananda/netlink"

	"weave.example/weave/netns-tests/lab"
)

// lanDomain is a search domain for hosts. Its only name is nas.
const lanDomain = "lan.example.net"

// outsideServer is a name server that remembers what it was asked.
type outsideServer struct {
	handler mdns.Handler
	mu      sync.Mutex
	asked   []string
}

// serveOutside runs a name server at an address of a host, on UDP. It resolves nas in lanDomain and every name under example.com to
// addr, with some records of other types, and no other names.
func serveOutside(t *testing.T, h *lab.Host, at, addr string) *outsideServer {
	t.Helper()
	var udp net.PacketConn
	must(t, h.Do(func() (err error) {
		udp, err = net.ListenPacket("udp4", at+":53")
		return err
	}))
	s := &outsideServer{}
	s.handler = mdns.HandlerFunc(func(w mdns.ResponseWriter, q *mdns.Msg) {
		name := q.Question[0].Name
		s.mu.Lock()
		s.asked = append(s.asked, name)
		s.mu.Unlock()
		r := new(mdns.Msg).SetReply(q)
		r.RecursionAvailable = true
		switch {
		case !strings.HasSuffix(name, ".example.com.") && name != "nas."+lanDomain+".":
			r.Rcode = mdns.RcodeNameError
		case q.Question[0].Qtype == mdns.TypeA:
			r.Answer = []mdns.RR{&mdns.A{Hdr: mdns.RR_Header{Name: name, Rrtype: mdns.TypeA, Class: mdns.ClassINET, Ttl: 1}, A: net.ParseIP(addr)}}
		default:
			kind := mdns.TypeToString[q.Question[0].Qtype]
			if data, ok := map[string]string{"TXT": "", "MX": "1", "SRV": "0 1 143", "CAA": "0 issue"}[kind]; ok {
				rr, _ := mdns.NewRR(fmt.Sprintf("%s 1 %s %s %s.example.net", name, kind, data, addr))
				r.Answer = []mdns.RR{rr}
			}
		}
		_ = w.WriteMsg(r)
	})
	go func() { _ = mdns.ActivateAndServe(nil, udp, s.handler) }()
	t.Cleanup(func() { udp.Close() })
	return s
}

// serveOutsideWithTCP is like serveOutside, on both UDP and TCP.
func serveOutsideWithTCP(t *testing.T, h *lab.Host, at, addr string) *outsideServer {
	t.Helper()
	s, tcp := serveOutside(t, h, at, addr), listens(t, h.NS, at+":53")
	go func() { _ = mdns.ActivateAndServe(tcp, nil, s.handler) }()
	return s
}

// take returns the names that the server was asked for since the last call.
func (s *outsideServer) take() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	asked := s.asked
	s.asked = nil
	return asked
}

// question is a DNS question and its transport, "udp" or "tcp".
type question struct {
	name      string
	kind      uint16
	transport string
}

func forA(name string) question { return question{name + ".", mdns.TypeA, "udp"} }

func forPTR(addr string) question {
	name, _ := mdns.ReverseAddr(addr) // a bad address gives a question without an answer
	return question{name, mdns.TypePTR, "udp"}
}

func (q question) as(kind uint16) question { return question{q.name, kind, q.transport} }

func (q question) byTCP() question { return question{q.name, q.kind, "tcp"} }

func (q question) String() string {
	return fmt.Sprintf("%s %s by %s", mdns.TypeToString[q.kind], q.name, q.transport)
}

// Results of a question that has no records.
const (
	noSuchName = "NXDOMAIN"
	noRecords  = "no records"
	noAnswer   = "no answer"
)

// queryLimit is how long a question waits for one server.
const queryLimit = 2 * time.Second

// asker is a running container, in whose namespaces the test asks questions.
type asker struct {
	*lab.NS
	machine *lab.Machine
	pid     int
}

// enter opens running containers. The results are valid until the containers stop.
func enter(t *testing.T, h engineHost, containers ...string) (all []*asker) {
	t.Helper()
	for field := range strings.FieldsSeq(good(t, h.client(append([]string{"container", "inspect", "-f", "{{.State.Pid}}"}, containers...)...))) {
		pid, err := strconv.Atoi(field)
		must(t, err)
		ns, err := lab.NSOf(h.Path("/proc/" + field))
		must(t, err)
		t.Cleanup(func() { _ = ns.Close() })
		all = append(all, &asker{ns, h.Machine, pid})
	}
	return all
}

// read returns the text of a file in the container, or "" if there is none.
func (a *asker) read(file string) string {
	text, _ := os.ReadFile(a.machine.Path(fmt.Sprintf("/proc/%d/root%s", a.pid, file)))
	return string(text)
}

// servers returns the name servers of the container's resolv.conf, or the resolver's default.
func (a *asker) servers() []string {
	conf, err := mdns.ClientConfigFromReader(strings.NewReader(a.read("/etc/resolv.conf")))
	if err != nil || len(conf.Servers) == 0 {
		return []string{"127.0.0.1"}
	}
	return conf.Servers
}

// dial opens a connection from the container.
func (a *asker) dial(transport, addr, port string) (conn net.Conn, err error) {
	err = a.Do(func() error {
		conn, err = net.DialTimeout(transport, net.JoinHostPort(addr, port), queryLimit)
		return err
	})
	return conn, err
}

// ask asks the container's servers in order until one knows the answer. It returns the data of the records, sorted and joined by spaces,
// or the reason why there are none.
func (a *asker) ask(q question) string { return a.askAt(a.servers(), q) }

// askAt is like ask with the given servers.
func (a *asker) askAt(servers []string, q question) string {
	result := noAnswer
	for _, server := range servers {
		conn, err := a.dial(q.transport, server, "53")
		if err != nil {
			continue
		}
		r, _, err := exchangeOn(conn, q)
		conn.Close()
		switch {
		case err != nil:
		case r.Rcode == mdns.RcodeNameError:
			return noSuchName
		case r.Rcode != mdns.RcodeSuccess:
			result = mdns.RcodeToString[r.Rcode]
		case len(r.Answer) == 0:
			return noRecords
		default:
			var data []string
			for _, rr := range r.Answer {
				data = append(data, strings.TrimPrefix(rr.String(), rr.Header().String()))
			}
			return sortedList(data...)
		}
	}
	return result
}

func exchangeOn(conn net.Conn, q question) (*mdns.Msg, time.Duration, error) {
	client := mdns.Client{Timeout: queryLimit}
	return client.ExchangeWithConn(new(mdns.Msg).SetQuestion(q.name, q.kind), &mdns.Conn{Conn: conn})
}

func sortedList(items ...string) string {
	return strings.Join(slices.Sorted(slices.Values(items)), " ")
}

// askAll asks all questions at once.
func (a *asker) askAll(questions []question) []string {
	results := make([]string, len(questions))
	var all sync.WaitGroup
	for i, q := range questions {
		all.Go(func() { results[i] = a.ask(q) })
	}
	all.Wait()
	return results
}

// lookUpScript returns a shell command that looks names up with the C library, which applies the search domains. ping prints the address
// even if it may not send.
func lookUpScript(names ...string) string {
	return "for name in " + strings.Join(names, " ") + "; do ping -c1 -W1 $name; done 2>&1"
}

// lookedUp returns the address that the output of lookUpScript gives for a name, or noAnswer.
func lookedUp(output, name string) string {
	if m := regexp.MustCompile(`PING ` + regexp.QuoteMeta(name) + ` \((\S+)\)`).FindStringSubmatch(output); m != nil {
		return m[1]
	}
	return noAnswer
}

// lookUp runs lookUpScript in the container.
func (a *asker) lookUp(names ...string) string {
	return a.machine.Beside(a.pid, "env", "RES_OPTIONS=timeout:2 attempts:1", "sh", "-c", lookUpScript(names...)).Stdout
}

// addressIn waits until the container has an address in a subnet, and returns it.
func (a *asker) addressIn(t *testing.T, subnet string) (addr string) {
	t.Helper()
	links, err := a.Links()
	must(t, err)
	defer links.Close()
	eventually(t, settle, func() error {
		all, err := links.AddrList(nil, netlink.FAMILY_V4)
		for _, one := range all {
			if addr = one.IP.String(); netip.MustParsePrefix(subnet).Contains(netip.MustParseAddr(addr)) {
				return nil
			}
		}
		return fmt.Errorf("no address in %s: %v, %v", subnet, all, err)
	})
	return addr
}

// forgetGateways removes the container's neighbours outside weave. Older releases of netavark let a bridge's MAC address change when
// containers come and go.
func (a *asker) forgetGateways(t *testing.T) {
	t.Helper()
	links, err := a.Links()
	must(t, err)
	defer links.Close()
	neighbours, err := links.NeighList(0, netlink.FAMILY_V4)
	must(t, err)
	for _, n := range neighbours {
		if l, err := links.LinkByIndex(n.LinkIndex); err == nil && !strings.HasPrefix(l.Attrs().Name, "ethwe") && n.State&netlink.NUD_PERMANENT == 0 {
			_ = links.NeighDel(&n) // it may have expired
		}
	}
}

// linkTo returns the name of the interface by which the container would send to an address, or "" if it has no route.
func (a *asker) linkTo(addr string) (name string) {
	_ = a.Do(func() error {
		routes, err := netlink.RouteGet(net.ParseIP(addr))
		if err != nil || len(routes) == 0 {
			return err
		}
		l, err := netlink.LinkByIndex(routes[0].LinkIndex)
		if err == nil {
			name = l.Attrs().Name
		}
		return err
	})
	return name
}
