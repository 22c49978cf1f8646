package netnstests

import (
	"cmp"
	"fmt"
	"io"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weave.example/weave/netns-tests/lab"
)

// outsideCells holds a site's measurements by their names. Each waits up to limit for an answer.
//
// The result of a request is the owner of the address that the server saw, such as "LAN6", or "nothing".
type outsideCells map[string]func(limit time.Duration) string

// ipTransport is TCP or UDP over one version of IP.
type ipTransport struct {
	transport string
	version   int
}

var ipTransports = []ipTransport{{"tcp", 4}, {"tcp", 6}, {"udp", 4}, {"udp", 6}}

func (p ipTransport) String() string { return fmt.Sprint(p.transport, p.version) }

func (p ipTransport) call(from *lab.NS, to dualAddr, port uint16) socketCall {
	return socketCall{from: from, transport: p.transport, to: netip.AddrPortFrom(to[p.version], port)}
}

func orNothing(ok bool, result string) string {
	if ok {
		return result
	}
	return "nothing"
}

// cells returns the measurements for the containers that run.
func (s *outsideSite) cells(t *testing.T) outsideCells {
	cells := outsideCells{}
	for name, c := range s.running {
		c.readAddresses(t)
		s.addProgram(cells, name)
	}
	for _, p := range ipTransports {
		for name := range s.running {
			s.addPorts(cells, name, p)
			s.addOutbound(cells, name, p)
			s.addDirect(cells, name, p)
		}
		cells[fmt.Sprint("direct: LAN to office by ", p)] = s.anyArrives(p.call(s.lan, atOffice, privatePort))
		cells[fmt.Sprint("freed port: by ", p)] = s.request(p.call(s.lan, atHost, freedPort))
	}
	for name, client := range s.steady {
		cells["steady: "+name] = func(limit time.Duration) string { return orNothing(client.answered(limit), "answered") }
	}
	return cells
}

func (s *outsideSite) request(c socketCall) func(time.Duration) string {
	return func(limit time.Duration) string {
		seen, answered := s.board.call(c, limit)
		switch {
		case !seen.IsValid():
			return "nothing"
		case !answered:
			return s.owner(seen) + ", no reply"
		}
		return s.owner(seen)
	}
}

func (s *outsideSite) anyArrives(calls ...socketCall) func(time.Duration) string {
	return func(limit time.Duration) string {
		var arrived atomic.Bool
		var all sync.WaitGroup
		for _, c := range calls {
			all.Go(func() {
				if seen, _ := s.board.call(c, limit); seen.IsValid() {
					arrived.Store(true)
				}
			})
		}
		all.Wait()
		return orNothing(arrived.Load(), "arrives")
	}
}

// addPorts adds requests to a container's servers through the host's addresses.
func (s *outsideSite) addPorts(cells outsideCells, name string, p ipTransport) {
	for _, server := range outsideProject[name].servers {
		port := s.running[name].hostPort(server.port, p.transport, p.version)
		add := func(client string, from *lab.NS, to dualAddr) {
			cells[fmt.Sprintf("port: %s to %s %s at %s by %v", client, name, server.kind, server.binds, p)] = s.request(p.call(from, to, port))
		}
		add("LAN", s.lan, atHost)
		add("office", s.office, atSide)
		add("host", s.Host.NS, atHost)
		add("loopback", s.Host.NS, atLoopback)
		for client, c := range s.running {
			add(client, c.NS, atHost)
		}
	}
}

// addOutbound adds a container's requests to the LAN, small and large.
func (s *outsideSite) addOutbound(cells outsideCells, name string, p ipTransport) {
	c := s.running[name]
	sizes := map[string][2]int{"small": {}, "upload": {30000, 0}, "download": {0, 30000}}
	if p.transport == "udp" {
		full := cloudMTU - map[int]int{4: 20, 6: 40}[p.version] - 8 - callHeader
		sizes = map[string][2]int{"small": {}, "full": {full, full}, "fragments": {4000, 0}}
	}
	for binding, source := range map[string]netip.Addr{"any": {}, "own": c.own[p.version]} {
		for what, size := range sizes {
			call := p.call(c.NS, atLAN, privatePort)
			call.source = source
			call.up = size[0]
			call.down = size[1]
			if what == "small" || outsideProject[name].servers != nil {
				cells[fmt.Sprintf("out: %s from %s, %s by %v", name, binding, what, p)] = s.request(call)
			}
		}
	}
}

// addDirect adds requests that bypass the host's ports: to all addresses of a container, from the LAN and from the other containers.
func (s *outsideSite) addDirect(cells outsideCells, name string, p ipTransport) {
	ports := map[string]uint16{"private": privatePort}
	if name == "mail" {
		ports = map[string]uint16{"private": privatePort, "published": 81, "loopback": 85, "unpublished": 88}
	}
	add := func(client string, from *lab.NS, links map[int]bool) {
		for kind, port := range ports {
			var routed, local []socketCall
			for _, a := range s.running[name].addresses {
				switch to := dualOf(a.IP.String()); {
				case !to[p.version].IsValid():
				case a.IP.IsLinkLocalUnicast():
					for link := range links {
						local = append(local, p.call(from, dualAddr{6: to[6].WithZone(strconv.Itoa(link))}, port))
					}
				default:
					routed = append(routed, p.call(from, to, port))
				}
			}
			cells[fmt.Sprintf("direct: %s to %s %s by %v", client, name, kind, p)] = s.anyArrives(routed...)
			if p.version == 6 && port == privatePort {
				cells[fmt.Sprintf("direct: %s to %s link-local by %v", client, name, p)] = s.anyArrives(local...)
			}
		}
	}
	add("LAN", s.lan, nil)
	for client, c := range s.running {
		links := map[int]bool{}
		for _, a := range c.addresses {
			links[a.LinkIndex] = true
		}
		if client != name {
			add(client, c.NS, links)
		}
	}
}

var randomHostPort = regexp.MustCompile(`:\d{5}\b`)

// addProgram adds what outsideProgram has found, and what the engine shows.
func (s *outsideSite) addProgram(cells outsideCells, name string) {
	c := s.running[name]
	for file := range strings.FieldsSeq("any4 any6 own4 own6") {
		cells["first: "+name+" from "+file] = func(time.Duration) string { return orNothing(c.read("/dev/"+file) != "", "answered") }
	}
	cells["hostname -i: "+name] = func(time.Duration) string {
		return cmp.Or(strings.ReplaceAll(strings.TrimSpace(c.read("/dev/hostname")), c.own[4].String(), "own4"), "nothing")
	}
	cells["hosts file: "+name] = func(time.Duration) string { // hostname -i of the image would hide a prefix ::ffff:
		for line := range strings.Lines(c.read("/etc/hosts")) {
			if fields := strings.Fields(line); slices.Contains(fields, strings.TrimSpace(c.read("/etc/hostname"))) {
				return strings.ReplaceAll(fields[0], c.own[4].String(), "own4")
			}
		}
		return "nothing"
	}
	cells["IPv6 address: "+name] = func(time.Duration) string {
		for _, a := range c.addresses {
			if a.IP.To4() == nil && a.IP.IsGlobalUnicast() {
				return "present"
			}
		}
		return "nothing"
	}
	cells["listed ports: "+name] = func(time.Duration) string {
		return randomHostPort.ReplaceAllString(strings.Join(slices.Sorted(slices.Values(c.ports)), "; "), ":random")
	}
	cells["server on $HOSTNAME: "+name] = func(limit time.Duration) string {
		conn, err := s.lan.Dial(netip.AddrPortFrom(atHost[4], c.hostPort(90, "tcp", 4)).String(), limit)
		if err != nil {
			return "nothing"
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(limit))
		_, _ = io.WriteString(conn, "GET /etc/passwd HTTP/1.0\r\n\r\n")
		page, _ := io.ReadAll(conn)
		return orNothing(strings.Contains(string(page), "root:"), "answered")
	}
}
