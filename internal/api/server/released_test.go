package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http/httptest"
	"net/netip"
	"os"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
)

// A recorder implements operations with fixed replies.
type recorder struct {
	mu    sync.Mutex
	last  any // request
	fault error
}

func fixed[Q, R any](r *recorder, op api.Op[Q, R], reply R) api.Handler {
	return op.By(func(_ context.Context, q Q) (R, error) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.last = q
		return reply, r.fault
	})
}

// reset returns the last request, and sets the error of the next ones.
func (r *recorder) reset(fault error) (last any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	last, r.last, r.fault = r.last, nil, fault
	return last
}

var (
	prefix, addr = netip.MustParsePrefix, netip.MustParseAddr
	two          = []netip.Prefix{prefix("10.2.1.1/24"), prefix("fd00::1/64")}
)

func (r *recorder) handlers() []api.Handler {
	attached := api.AttachReply{Addresses: two}
	return []api.Handler{
		fixed(r, api.Connect, nil), fixed(r, api.Forget, nil), fixed(r, api.Expel, "02:01"), fixed(r, api.Invite, "weave1-x"), fixed(r, api.CancelInvitations, nil),
		fixed(r, api.AddPassword, api.None{}), fixed(r, api.FollowPasswords, []string{"a", "b"}), fixed(r, api.ListPasswords, []api.Password{{ID: "ab", Accepted: 1, Peers: 2}}),
		fixed(r, api.Attach, attached), fixed(r, api.Detach, attached), fixed(r, api.Expose, attached), fixed(r, api.Hide, api.AttachReply{}),
		fixed(r, api.ListContainers, api.ContainerList{Containers: []api.Container{{ID: "c1", MAC: net.HardwareAddr{2, 0, 0, 0, 0, 1}, Addresses: two}}}),
		fixed(r, api.AllocateAddress, two[0]), fixed(r, api.ClaimAddress, api.None{}), fixed(r, api.LookupAddresses, two), fixed(r, api.FreeAddress, api.None{}),
		fixed(r, api.ListAddresses, []api.OwnedAddresses{{ContainerID: "c1", Addrs: []string{"10.32.0.1/12"}}}), fixed(r, api.GetDefaultSubnet, prefix("10.32.0.0/12")),
		fixed(r, api.GetWaiting, []string{"for this", "for that"}), fixed(r, api.Prime, api.None{}), fixed(r, api.RemovePeer, api.Takeover{Addresses: 16}), fixed(r, api.RepairSpace, ""),
		fixed(r, api.AddName, nil), fixed(r, api.RemoveName, nil), fixed(r, api.ListNames, nil), fixed(r, api.GetDomain, "weave.local."),
		fixed(r, api.GetNameServer, netip.MustParseAddrPort("169.254.64.1:53")), fixed(r, api.LookupName, []netip.Addr{two[0].Addr()}),
		fixed(r, api.AddService, nil), fixed(r, api.RemoveService, api.None{}),
		fixed(r, api.ListServices, api.ServiceList{Targets: []api.ServiceTarget{{Kind: "export", Proto: "tcp", At: "80", Target: "web:80", State: "up"}}}),
		fixed(r, api.GetProxyAddresses, []string{"tcp://a", "unix:///b"}), fixed(r, api.SetHostProxy, api.HostProxy{At: "127.0.0.1:1080"}),
		fixed(r, api.Ping, api.Echo{From: two[0].Addr(), RTT: time.Millisecond / 2}), fixed(r, api.Dial, nil), fixed(r, api.AllowCaptures, api.None{}),
		fixed(r, api.AddClient, api.ClientConfig{HostKey: api.PublicKey{9}}), fixed(r, api.EnableClient, api.None{}), fixed(r, api.RemoveClient, api.None{}),
		fixed(r, api.GetPolicy, "\tx\x1b"), fixed(r, api.SetPolicy, nil), fixed(r, api.LeaveEndpoint, api.None{}), fixed(r, api.Backup, []byte("\x00\xff")), fixed(r, api.Stop, api.None{}),
	}
}

// call sends a request as a script does.
func call(t *testing.T, s *Server, line string) string {
	t.Helper()
	method, path, _ := strings.Cut(line, " ")
	w := httptest.NewRecorder()
	s.guard(s.mux(true)).ServeHTTP(w, httptest.NewRequest(method, path, nil))
	return fmt.Sprint(w.Code, " ", w.Body)
}

const key = "CQAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA%3D"

// Released routes take the same parameters, and answer with the same status and bytes.
func TestReleasedRoutes(t *testing.T) {
	r := &recorder{}
	_, s := serve(t, r.handlers())
	allocated, given := []api.AddressSpec{{Allocate: true}}, []api.AddressSpec{{Prefix: two[0]}}
	for _, c := range []struct {
		line, want string
		request    any
	}{
		{"GET /version", "200 " + api.Version + "\n", nil},
		{"GET /instance", "200 ab\n", nil},
		{"POST /stop", "204 ", api.None{}},
		{"GET /backup", "200 \x00\xff", api.None{}},
		{"POST /connect?peer=a&peer=b&replace=true", "200 ", api.Targets{Peers: []string{"a", "b"}, Replace: true}},
		{"POST /connect?replace=yes", "200 ", api.Targets{}},
		{"POST /forget?peer=a", "200 ", api.Targets{Peers: []string{"a"}}},
		{"POST /expel?peer=a", "200 02:01", api.PeerRef{Peer: "a"}},
		{"POST /invite?for=1h&address=a:1", "200 weave1-x", api.InviteRequest{Addresses: []string{"a:1"}, For: api.InvitationTime(time.Hour)}},
		{"DELETE /invite", "200 ", api.None{}},
		{"POST /password/add?password=p", "200 ", api.PasswordRequest{Password: "p"}},
		{"POST /password/follow?password=p&only", "200 a\nb", api.PasswordFile{Lines: []string{"p"}, Only: true}},
		{"GET /password", "200 ab accepted by 1 of 2 peers\n", api.None{}},
		{"POST /attach?target=c1", "200 10.2.1.1 fd00::1\n", api.AttachRequest{Target: "c1", Addresses: allocated}},
		{
			"DELETE /attach?target=c1&addr=ip:10.2.1.1/24&no-multicast-route=1&network=7", "200 10.2.1.1 fd00::1\n",
			api.AttachRequest{Target: "c1", Addresses: given, NoMulticastRoute: true, Network: 7},
		},
		{"GET /ps?name=c1", "200 c1 02:00:00:00:00:01 10.2.1.1/24 fd00::1/64\n", api.ContainersRequest{Names: []string{"c1"}}},
		{"POST /expose?fqdn=h&without-masquerade=true", "200 10.2.1.1 fd00::1\n", api.ExposeRequest{Addresses: allocated, Names: []string{"h"}, WithoutMasquerade: true}},
		{"POST /expose/10.2.1.1/24", "204 ", api.ExposeRequest{Addresses: given}},
		{"POST /expose/10.2.1.1/24?skipNAT=1", "204 ", api.ExposeRequest{Addresses: given, WithoutMasquerade: true}},
		{"DELETE /expose", "200 \n", api.HideRequest{Addresses: allocated}},
		{"DELETE /expose?publish=80", "204 ", api.HideRequest{Publish: []string{"80"}}},
		{"POST /ip/net:[42]", "200 10.2.1.1/24", api.Holding{ID: "net:[42]"}},
		{"POST /ip/c1/10.32.0.0/24?check-alive=true", "200 10.2.1.1/24", api.Holding{ID: "c1", Prefix: prefix("10.32.0.0/24")}},
		{"GET /ip/c1", "200 10.2.1.1/24 fd00::1/64", api.Holding{ID: "c1"}},
		{"GET /ip/c1/10.2.1.1/24", "200 10.2.1.1/24 fd00::1/64", api.Holding{ID: "c1", Prefix: two[0]}},
		{"PUT /ip/_/10.2.1.1/24?noErrorOnUnknown=true", "204 ", api.Holding{ID: "_", Prefix: two[0], Assume: true}},
		{"DELETE /ip/c1/10.2.1.1", "204 ", api.Holding{ID: "c1", Prefix: prefix("10.2.1.1/32")}},
		{"DELETE /ip/c1", "204 ", api.Holding{ID: "c1"}},
		{"GET /ip", `200 {"owned":[{"containerid":"c1","addrs":["10.32.0.1/12"]}]}`, api.None{}},
		{"GET /ring", "200 ", api.None{}},
		{"GET /ipinfo/defaultsubnet", "200 10.32.0.0/12", api.None{}},
		{"GET /ipinfo/tracker", "200 \n", nil},
		{"GET /ipinfo/waiting", "200 for this\nfor that\n", api.None{}},
		{"POST /ipinfo/repair", "200 Nothing to repair.\n", api.None{}},
		{"DELETE /peer/host2", "200 16 IPs taken over from host2\n", api.PeerRef{Peer: "host2"}},
		{"DELETE /peer", "204 ", nil}, // without the part
		{"POST /pod", "204 ", nil},
		{"PUT /name/c1/10.0.0.1?fqdn=a&check-alive=true", "204 ", api.NameRequest{Target: "c1", AnyOwner: true, Addrs: []netip.Addr{addr("10.0.0.1")}, Name: "a"}},
		{"PUT /name?target=c1&service=http/tcp/80", "204 ", api.NameRequest{Target: "c1", Services: []api.ServiceSpec{{Name: "http", Proto: "tcp", Port: 80}}}},
		{"DELETE /name", "204 ", api.NameRequest{}},
		{"DELETE /name/c1?fqdn=a", "204 ", api.NameRequest{Target: "c1", AnyOwner: true, Name: "a"}},
		{"GET /name", "200 []", api.None{}},
		{"GET /lookup/web", "200 10.2.1.1\n", api.NameRef{Name: "web"}},
		{"GET /domain", "200 weave.local.", api.None{}},
		{"GET /dns-address", "200 169.254.64.1", api.None{}},
		{"GET /dns-address-port", "200 169.254.64.1:53", api.None{}},
		{"POST /service?service=53/udp&target=a:1", "204 ", api.PortService{Proto: "udp", Port: 53, Targets: []string{"a:1"}}},
		{"GET /service", "200 export tcp 80 web:80 - up\n", api.None{}},
		{"GET /proxyaddrs", "200 tcp://a\nunix:///b\n", api.None{}},
		{"POST /hostproxy?at=127.0.0.1:0", "200 127.0.0.1:1080\n", api.HostProxyRequest{At: "127.0.0.1:0"}},
		{"GET /ping/web", "200 10.2.1.1 0.500 ms\n", api.Destination{Host: "web"}},
		{"POST /capture/allow?for=0", "204 ", api.CapturePermission{For: new(time.Duration)}},
		{"POST /client/enable?name=a", "204 ", api.EnableRequest{Name: "a"}},
		{"POST /client/enable?name=a&expires=never", "204 ", api.EnableRequest{Name: "a", Lifetime: new(api.Lifetime)}},
		{"PUT /policy?text=x", "204 ", api.PolicySource{Text: "x"}},
		{"GET /policy", "200 \tx\x1b", api.None{}},
		{"DELETE /endpoint?container=c&interface=eth0", "200 {}\n", api.EndpointRef{Container: "c", Interface: "eth0"}},
	} {
		if got := call(t, s, c.line); got != c.want {
			t.Errorf("%s: %q, want %q", c.line, got, c.want)
		}
		if got := r.reset(nil); !reflect.DeepEqual(got, c.request) {
			t.Errorf("%s: the request is %#v, want %#v", c.line, got, c.request)
		}
	}
	if got := call(t, s, "POST /client?name=a&public-key="+key); !strings.Contains(got, `"HostKey":"CQAA`) {
		t.Errorf("the host's key is not in base64: %s", got)
	}
	for _, c := range []struct {
		line  string
		fault error
		want  string
	}{
		{"PUT /ip/c1/10.2.1.1/24", &api.Error{Kind: api.KindCancelled, Text: "cancelled"}, "200 cancelled\n"},
		{"GET /proxyaddrs", &api.Error{Kind: api.KindNotFound, Text: "no Docker"}, "404 no Docker\n"},
		{"GET /lookup/web", &api.Error{Kind: api.KindUnsupported}, "404 404 page not found\n"},
		{"POST /attach?target=c1", &api.Error{Kind: api.KindUnavailable, Text: "later"}, "503 later\n"},
		{"POST /expose/10.2.1.1/24", errors.New("no room"), "500 unable to expose: no room\n"},
	} {
		if r.reset(c.fault); call(t, s, c.line) != c.want {
			t.Errorf("%s: %q, want %q", c.line, call(t, s, c.line), c.want)
		}
	}
}

// A malformed request gets status 400 with the cause, and does not reach the daemon.
func TestMalformedRequests(t *testing.T) {
	r := &recorder{}
	_, s := serve(t, r.handlers())
	add := "POST /client?name=a&public-key=" + key
	cases := map[string]string{
		"POST /attach": "error: must supply one target parameter", "POST /attach?target=": "one target", "POST /attach?target=a&target=b": "one target",
		"POST /attach?target=a&network=4095": "up to 4094", "POST /attach?target=a&no-multicast-route=x": "true or false",
		"POST /expose?addr=10.2.1.1": "invalid address", "POST /expose/10.2.1.300/24": "unable to parse ip addr: ",
		"POST /expose/224.0.0.1/24": "unable to parse ip addr: ", "POST /expose/10.2.1.1/24?skipNAT=perhaps": "skipNAT",
		"POST /ip/c1/x/24": "unable to parse ip addr: ", "PUT /ip/c1/10.32.0.5/33": "unable to parse ip addr: ", "DELETE /ip/c1/x": "unable to parse ip addr: ",
		"PUT /name/c1/10.0.0": "unable to parse ip addr: ", "PUT /name?addr=": "unable to parse ip addr: ", "PUT /name?service=http": "invalid service",
		"POST /service?service=80": "target", "POST /service?service=80&target=a:1&target=a:1": "given twice",
		"POST /service?service=80&target=web": `invalid target "web"`, "POST /service?target=a:1": "invalid service", "DELETE /service?service=x+y": "invalid service",
		"POST /expel": "peer is missing", "POST /invite?for=0s": "invalid time", "POST /invite?address=a:b:c": "invalid peer name",
		"POST /password/add?password=a%0Ab": "on one line", "POST /hostproxy?at=80": "IP:PORT", "POST /capture/allow": "'for'", "POST /capture/allow?for=-1s": "'for'",
		"POST /dial/web/0": "Upgrade", "POST /dial/web/x": "invalid port",
		"DELETE /client": "name is missing", "POST /client/enable?name=a&expires=-1h": "invalid time", "POST /client?public-key=" + key: "name is missing",
		"POST /client?name=a&public-key=CQ%3D%3D": "44 characters", "POST /client?name=a&public-key=AQ" + key[2:]: "no private key", "POST /client?name=a": "public key",
		add + "&exit=maybe": "true or false", add + "&subnet=10.40.0.0": "invalid subnet", add + "&route=192.168.7.1/24": "an address in 192.168.7.0/24",
		add + "&route=::ffff:10.0.0.0/104": "invalid subnet", add + "&route=": "invalid route", add + "&expires=soon": "invalid time",
	}
	for _, a := range []string{"10.2.1.1", "ip:10.2.1.1", "10.2.1.1/33", "x/24", "224.0.0.1/24", "127.0.0.1/8", "0.0.0.0/0", "::ffff:1.2.3.4/120"} {
		cases["POST /attach?target=c1&addr="+a] = fmt.Sprintf("invalid address %q", a)
	}
	for line, want := range cases {
		if got := call(t, s, line); !strings.HasPrefix(got, "400 ") || !strings.Contains(got, want) {
			t.Errorf("%s: %q, want 400 with %q", line, got, want)
		}
		if got := r.reset(nil); got != nil {
			t.Errorf("%s reached the daemon as %+v", line, got)
		}
	}
}

func roundTrip[Q, R any](t *testing.T, c *client.Client, r *recorder, op api.Op[Q, R], request Q) {
	t.Helper()
	if _, err := client.Call(t.Context(), c, op, request); err != nil {
		t.Errorf("%s: %v", op.Route, err)
	}
	if got := r.reset(nil); !reflect.DeepEqual(got, request) {
		t.Errorf("%s: %#v arrived as %#v", op.Route, request, got)
	}
}

// Each kind of field arrives as the client has sent it.
func TestRequestsArrive(t *testing.T) {
	r := &recorder{}
	c, _ := serve(t, r.handlers())
	roundTrip(t, c, r, api.Attach, api.AttachRequest{
		Target: "/run/netns/a b", Addresses: []api.AddressSpec{{Allocate: true}, {Allocate: true, Prefix: two[0]}, {Prefix: two[1]}},
		Network: 4094, MTU: "1400", WithoutDNS: true, AddHosts: []string{"a:1.2.3.4", ""},
	})
	roundTrip(t, c, r, api.AddClient, api.ClientRequest{
		Name: "Office", PublicKey: api.PublicKey{9}, Subnet: prefix("10.40.0.0/24"), Exit: true, Lifetime: api.Lifetime(time.Hour), Routes: []netip.Prefix{prefix("fd07::/64")},
	})
	roundTrip(t, c, r, api.EnableClient, api.EnableRequest{Name: "a", Lifetime: new(api.Lifetime)})
	roundTrip(t, c, r, api.RemoveClient, api.ClientName{Name: ".."})
	roundTrip(t, c, r, api.RemovePeer, api.PeerRef{Peer: "a/b"})
	roundTrip(t, c, r, api.AddName, api.NameRequest{Addrs: []netip.Addr{addr("fd00::1")}, Services: []api.ServiceSpec{{Proto: "udp", Port: 53}}})
	roundTrip(t, c, r, api.AddService, api.PortService{Proto: "tcp", Name: "db", Targets: []string{"a:1", "[::1]:2"}})
	roundTrip(t, c, r, api.Invite, api.InviteRequest{For: api.InvitationTime(time.Minute)})
	roundTrip(t, c, r, api.AllowCaptures, api.CapturePermission{For: new(time.Duration)})
	roundTrip(t, c, r, api.FollowPasswords, api.PasswordFile{Lines: []string{"a&b=c"}, Only: true})
}

// The report has the fields and the layout that scripts expect.
func TestReportJSON(t *testing.T) {
	want, err := os.ReadFile("testdata/report.json")
	var r api.Report
	if err = errors.Join(err, json.Unmarshal(want, &r)); err != nil {
		t.Fatal(err)
	}
	c, _ := serve(t, []api.Handler{api.Value(api.GetReport, func() api.Report { return r })})
	if got, err := c.ReportJSON(t.Context()); err != nil || got != string(want) {
		t.Errorf("got %v and\n%s", err, got)
	}
}
