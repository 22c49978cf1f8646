package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"weave.example/weave/cmd/weave/cli/clitest"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/view/console/consoletest"
	"weave.example/weave/internal/view/render"
)

// succeed runs a command line that must succeed.
func succeed(t *testing.T, out io.Writer, line string) {
	t.Helper()
	var errs strings.Builder
	if code := testInvocation(out, &errs).run(t.Context(), strings.Fields(line)); code != 0 {
		t.Fatalf("%s: exit code %d: %s", line, code, &errs)
	}
}

// output returns what a command line prints into a pipe.
func output(t *testing.T, line string) string {
	t.Helper()
	var out strings.Builder
	succeed(t, &out, line)
	return out.String()
}

// outputOnTerminal is like output for a terminal.
func outputOnTerminal(t *testing.T, line string) string {
	t.Helper()
	const end = "end of output"
	screen, terminal := consoletest.Terminal(t)
	succeed(t, terminal, line)
	if _, err := terminal.WriteString(end + "\n"); err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	for lines := bufio.NewScanner(screen); lines.Scan() && lines.Text() != end; {
		b.WriteString(lines.Text() + "\n")
	}
	return b.String()
}

// serveLists serves a daemon with the networks weave, shop and idle. If it is inhabited, the first has 10.32.0.1 and the second 10.8.0.1
// in every list. Otherwise all lists are nil.
func serveLists(t *testing.T, inhabited bool) {
	report := api.Report{DNS: &api.DNS{Domain: "weave.local."}, IPAM: &api.IPAM{}}
	survey := api.Survey{Self: "01", Hosts: []api.Host{{Name: "01", Version: "1"}}}
	var containers api.ContainerList
	var services api.ServiceList
	var passwords []api.Password
	var clients []api.ClientStatus
	var flows []api.SeenFlow
	var policy api.PolicyStatus
	var hosts api.HostList
	if inhabited {
		report.Networks = []api.NetworkStatus{{Name: "shop", Subnets: []string{"10.8.0.0/24"}}, {Name: "idle"}}
		survey.Networks = []api.SurveyNetwork{{Name: "weave"}, {Name: "shop"}, {Name: "idle"}}
		for _, c := range []struct{ name, network, created, ip string }{{"web", "weave", "", "10.32.0.1"}, {"db", "shop", "shop", "10.8.0.1"}} {
			mac, addresses := net.HardwareAddr{2, 0, 0, 0, 0, 1}, []netip.Prefix{netip.MustParsePrefix(c.ip + "/24")}
			containers.Containers = append(containers.Containers, api.Container{ID: c.name, MAC: mac, Addresses: addresses})
			survey.Hosts[0].Containers = append(survey.Hosts[0].Containers, api.Interface{ID: c.name, Network: c.network, MAC: mac.String(), Addresses: addresses})
			report.DNS.Entries = append(report.DNS.Entries, api.DNSEntry{Hostname: c.name + ".weave.local.", Address: c.ip})
			services.Targets = append(services.Targets, api.ServiceTarget{Kind: "export", Address: c.ip, Network: c.created})
		}
		report.Router.Targets, report.Router.Peers = []string{"host2"}, []api.Peer{{Name: "01"}}
		report.Router.Connections, report.IPAM.Entries = []api.Connection{{Address: "host2"}}, []api.IPAMEntry{{Peer: "01"}}
		passwords, clients, flows = []api.Password{{ID: "ab"}}, []api.ClientStatus{{Name: "phone"}}, []api.SeenFlow{{}}
		policy.Default, hosts.Hosts = "deny", []api.ListedHost{{Name: "01", Self: true}}
	}
	clitest.Serve(t,
		answer(api.GetReport, report), answer(api.GetSurvey, survey), answer(api.ListContainers, containers), answer(api.ListServices, services),
		answer(api.ListPasswords, passwords), answer(api.ListClients, clients), answer(api.GetPolicyStatus, policy),
		answer(api.TestPolicy, api.PolicyVerdict{Allowed: true}), answer(api.RepairSpace, ""), answer(api.ListHosts, hosts),
		answer(api.ListLabels, []api.ContainerLabels(nil)),
		answer(api.WatchFlows, func(_ context.Context, send func(api.FlowsUpdate) error) error {
			return send(api.FlowsUpdate{Flows: flows, Done: true})
		}),
		api.LookupName.By(func(context.Context, api.NameRef) (addrs []netip.Addr, _ error) {
			for _, c := range containers.Containers {
				addrs = append(addrs, c.Addresses[0].Addr())
			}
			return addrs, nil
		}),
		api.GetPart.By(func(_ context.Context, q api.PartRequest) (string, error) { return render.Part(report, q) }),
		api.GetParts.By(func(_ context.Context, q api.PartRequest) ([]api.HostPart, error) {
			text, err := render.Part(report, q)
			if q.Form == api.FormJSON {
				return []api.HostPart{{Name: "01", Status: json.RawMessage(text)}}, err
			}
			return []api.HostPart{{Name: "01", Text: text}}, err
		}),
	)
}

// answer returns a handler that gives one reply to all requests.
func answer[Q, R any](op api.Op[Q, R], reply R) api.Handler {
	return op.By(func(context.Context, Q) (R, error) { return reply, nil })
}

// listings holds the command lines that list what a daemon knows.
var listings = []struct {
	line     string
	header   string // a regular expression; "" for a report that is no table
	released bool   // scripts expect the header in a pipe too
	network  bool   // the command selects the rows of --network
}{
	{line: "ps", header: "ID +NAME +NETWORK +MAC +ADDRESSES", network: true},
	{line: "ps --all-hosts", header: "HOST +CONTAINER .*", released: true, network: true},
	{line: "hosts", header: "HOST +ADDRESS +STATE +PATH +RTT +CONTAINERS +VERSION"},
	{line: "status"},
	{line: "status --all-hosts", header: "HOST +NAME .*", released: true},
	{line: "status targets", header: "TARGET"},
	{line: "status connections", header: "PEER +ADDRESS .*"},
	{line: "status peers", header: "PEER AND CONNECTIONS +TO +STATE"},
	{line: "status dns", header: "NAME +ADDRESS +CONTAINER +PEER", network: true},
	{line: "status dns --all-hosts", header: " +NAME +ADDRESS +CONTAINER +PEER", network: true},
	{line: "status ipam", header: "PEER +SHARE"},
	{line: "status networks", header: "NETWORK +SUBNET .*", released: true},
	{line: "service list", header: "KIND +PROTOCOL +SERVICE +TARGET +ADDRESS +STATE +NETWORK", network: true},
	{line: "password list", header: "ID +ACCEPTED BY +HOSTS"},
	{line: "client list", header: "NAME +ADDRESS .*", released: true},
	{line: "policy status", header: "LINE +RULE .*", released: true},
	{line: "policy test web db"},
	{line: "dns-lookup web", header: "ADDRESS"},
	{line: "ipam check --repair"},
	{line: "flows", header: "FROM +TO .*", released: true},
}

func TestListingsHaveJSON(t *testing.T) {
	for _, inhabited := range []bool{false, true} {
		serveLists(t, inhabited)
		for _, l := range listings {
			text := output(t, l.line+" --json")
			if !json.Valid([]byte(text)) || strings.Contains(strings.Replace(text, `"Paxos": null`, "", 1), "null") { // Paxos is no list
				t.Errorf("%s --json is no JSON, or has null for a list:\n%s", l.line, text)
			}
		}
	}
}

func TestListingsHaveHeaders(t *testing.T) {
	serveLists(t, true)
	for _, l := range listings {
		if l.header == "" {
			continue
		}
		header := regexp.MustCompile("(?m)^" + l.header + "$")
		if text := outputOnTerminal(t, l.line); !header.MatchString(text) {
			t.Errorf("%s on a terminal lacks the header %q:\n%s", l.line, l.header, text)
		}
		if text := output(t, l.line); regexp.MustCompile(l.header).MatchString(text) != l.released {
			t.Errorf("%s in a pipe, want a header %t:\n%s", l.line, l.released, text)
		}
	}
}

func TestListingsOfOneNetwork(t *testing.T) {
	serveLists(t, true)
	address := regexp.MustCompile(`10\.\d+\.0\.1`)
	for _, l := range listings {
		if !l.network {
			continue
		}
		for _, line := range []string{l.line + " --network=", l.line + " --json --network="} {
			for network, want := range map[string][]string{"": {"10.32.0.1", "10.8.0.1"}, "weave": {"10.32.0.1"}, "shop": {"10.8.0.1"}, "idle": nil} {
				if got := address.FindAllString(output(t, line+network), -1); !slices.Equal(got, want) {
					t.Errorf("%s%s lists %v, want %v", line, network, got, want)
				}
			}
			var out, errs strings.Builder
			code := testInvocation(&out, &errs).run(t.Context(), strings.Fields(line+"elsewhere"))
			if code != 1 || out.Len() > 0 || !regexp.MustCompile(`no network "elsewhere".*idle.*shop.*weave`).MatchString(errs.String()) {
				t.Errorf("%selsewhere: exit code %d, %q, %q; want 1 and the known networks", line, code, &out, &errs)
			}
		}
	}
}

func TestExternalNamesAreInEveryNetwork(t *testing.T) {
	report := api.Report{DNS: &api.DNS{Entries: []api.DNSEntry{{ContainerID: api.Extern, Address: "192.0.2.1"}}}}
	if got := namesIn(report, "shop").DNS.Entries; len(got) != 1 {
		t.Errorf("got %v, want the external name", got)
	}
}

// Every command that lists has --json, and a row in listings.
func TestListingsAreComplete(t *testing.T) {
	elsewhere := []string{"weave check", "weave lab", "weave lab status", "weave top", "weave trace"} // they have tests of their own
	for _, v := range Commands() {
		for _, c := range append([]*cli.Command{v}, subcommands(v)...) {
			lists := c.Name == "list" || c.Name == "status" || strings.HasPrefix(c.Usage, "list ")
			tested := slices.Contains(elsewhere, fullName(c))
			for _, l := range listings {
				tested = tested || strings.HasPrefix("weave "+l.line+" ", fullName(c)+" ")
			}
			if hasJSON := findFlag(c.Flags, "json") != nil; lists && !hasJSON || hasJSON && !tested {
				t.Errorf("%s: declare it with listing, and add it to the table", fullName(c))
			}
		}
	}
}
