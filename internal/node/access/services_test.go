package access

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/wiring"
)

func states(list ...string) []targetState {
	var out []targetState
	for i := 0; i < len(list); i += 2 {
		at, _ := netip.ParseAddrPort(list[i]) // "-" gives the invalid address
		out = append(out, targetState{text: "t", at: at, state: list[i+1]})
	}
	return out
}

func TestUsable(t *testing.T) {
	for want, from := range map[string][]targetState{
		"[]":                        states("-", "down"),
		"[10.0.0.1:1]":              states("10.0.0.1:1", "up", "10.0.0.2:1", "down"),
		"[10.0.0.1:1 10.0.0.2:1]":   states("10.0.0.1:1", "unknown", "10.0.0.2:1", "up", "-", "down"),
		"[10.0.0.1:1 [fd00::1]:1]":  states("10.0.0.1:1", "down", "[fd00::1]:1", "down"), // if all are down, all are used
		"[10.0.0.10:1 10.0.0.11:1]": states("10.0.0.10:1", "up", "10.0.0.11:1", "up"),
	} {
		if got := fmt.Sprint(usable(from)); got != want {
			t.Errorf("%v: %s, want %s", from, got, want)
		}
	}
}

func textOf(list []namedAddress) string {
	out := []string{}
	for _, n := range list {
		out = append(out, n.name+" "+n.addr.String())
	}
	return fmt.Sprint(out)
}

// A service yields the expected forwarded ports and names.
func TestForwardingsOf(t *testing.T) {
	targets := []netip.AddrPort{netip.MustParseAddrPort("10.32.0.5:80"), netip.MustParseAddrPort("[fd00::5]:80")}
	exposed := []netip.Prefix{netip.MustParsePrefix("10.32.0.1/12"), netip.MustParsePrefix("fd00::1/108")}
	for _, c := range []struct{ service, forwarded, named string }{
		{"8080", "[{tcp 0.0.0.0:8080 [10.32.0.5:80]} {tcp [::]:8080 [[fd00::5]:80]}]", "[]"},
		{"192.168.1.1:53/udp", "[{udp 192.168.1.1:53 [10.32.0.5:80]}]", "[]"},
		{"[::]:8080", "[{tcp [::]:8080 [[fd00::5]:80]}]", "[]"},
		{"web", "[{tcp 10.32.0.1:80 [10.32.0.5:80]} {tcp [fd00::1]:80 [[fd00::5]:80]}]", "[web 10.32.0.1 web fd00::1]"},
		{"web:81", "[{tcp 10.32.0.1:81 [10.32.0.5:80]} {tcp [fd00::1]:81 [[fd00::5]:80]}]", "[web 10.32.0.1 web fd00::1]"},
	} {
		id, err := api.ParseServiceID(c.service)
		if err != nil {
			t.Fatal(err)
		}
		forwarded, named := forwardingsOf(api.PortService{ServiceID: id, Targets: []string{"x:80"}}, targets, exposed, false)
		if fmt.Sprint(forwarded) != c.forwarded || textOf(named) != c.named {
			t.Errorf("%s: %v %v, want %s %s", c.service, forwarded, named, c.forwarded, c.named)
		}
	}
	forwarded, named := forwardingsOf(api.PortService{Proto: "tcp", Name: "web", Targets: []string{"x:80"}}, targets[:1], exposed, false)
	if len(forwarded) != 1 || len(named) != 1 {
		t.Errorf("a service without IPv6 targets has a name and a port for IPv6: %v %v", forwarded, named)
	}
}

// A healthy target is down after two failures, not one, and up again after one success.
func TestHealth(t *testing.T) {
	h := newHealth(&ServicesConfig{Stack: &wiring.KernelStack{}})
	at := destination{at: netip.MustParseAddrPort("127.0.0.1:1")} // refused at once
	h.probe(t.Context(), map[destination]bool{at: true})
	if h.stateOf(at) != stateDown {
		t.Error("never seen, and not down")
	}
	h.failed[at] = 0 // it answered
	for i, want := range []string{stateUp, stateDown, stateDown} {
		h.probe(t.Context(), map[destination]bool{at: true})
		if got := h.stateOf(at); got != want {
			t.Errorf("after %d failures it is %s", i+1, got)
		}
	}
	h.probe(t.Context(), nil)
	if len(h.failed) != 0 {
		t.Error("targets that nobody wants are remembered")
	}
}

// A change tries the targets of the changed service, and leaves the others to the periodic survey.
func TestSurveyScope(t *testing.T) {
	service := func(name, target string) api.PortService {
		return api.PortService{Proto: "tcp", Name: name, Targets: []string{target}}
	}
	list := []api.PortService{service("a", "127.0.0.1:1"), service("b", "127.0.0.2:1")}
	h := newHealth(&ServicesConfig{Stack: &wiring.KernelStack{}})
	for _, step := range []struct {
		sc   scope
		want [2]int // tries after the first; each fails
	}{{scope{}, [2]int{0, 0}}, {scope{only: list[1:]}, [2]int{0, 1}}, {scope{every: true}, [2]int{1, 2}}} {
		for i, states := range h.survey(t.Context(), list, step.sc) {
			if got := h.failed[destinationOf(list[i], states[0].at)] - failuresToDown; got != step.want[i] {
				t.Errorf("after %+v, %s was tried again %d times, want %d", step.sc, list[i].Name, got, step.want[i])
			}
		}
	}
}

// A server that listens on one IP version is no problem, unless the service needs the other.
func TestOneVersionIsEnough(t *testing.T) {
	const a4, a6, b4, b6 = "10.0.0.1:1", "[fd00::1]:1", "10.0.0.2:1", "[fd00::2]:1"
	for _, c := range []struct {
		service, want string
		states        []targetState
	}{
		{"80", "[]", states(a4, "up", a6, "down")},
		{"80", "[]", states(a4, "down", a6, "up")},
		{"80", "is down]", states(a4, "down", a6, "down")},
		{"80", "is down]", states(a6, "down")},
		{"[::]:80", "is down]", states(a4, "up", a6, "down")},
		{"80", "at 1 of its 2", states(a4, "up", b4, "down", a6, "down", b6, "down")},
	} {
		id, err := api.ParseServiceID(c.service)
		d := api.Description{Services: showTargets(api.PortService{ServiceID: id}, c.states, false)}
		if got := fmt.Sprint(d.AllProblems()); err != nil || !strings.Contains(got, c.want) {
			t.Errorf("%v: %s, %v, want %q", d.Services, got, err, c.want)
		}
	}
}

// A published port's server may start after the first probe. An address that is barred gets no further one.
func TestPublishedTargetRecovers(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	at := l.Addr().String()
	list := []api.PortService{{Proto: "tcp", Import: true, Targets: []string{at}, Published: true}}
	h := newHealth(&ServicesConfig{Stack: &wiring.KernelStack{}})
	h.failed[destinationOf(list[0], netip.MustParseAddrPort(at))] = failuresToDown
	for _, want := range []string{stateDown, stateUp} {
		h.barred = map[string]bool{at: want == stateDown}
		if got := h.survey(t.Context(), list, scope{every: true})[0][0].state; got != want {
			t.Errorf("barred %v: it is %s", h.barred, got)
		}
	}
}
