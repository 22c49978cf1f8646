package cli

import (
	"context"
	"encoding/json"
	"net/netip"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/internal/view/console"
	"weave.example/weave/internal/view/render"
)

func (inv *invocation) statusVerb() *cli.Command {
	return networkListing(&cli.Command{
		Name: "status", ArgsUsage: "[targets|connections|peers|dns|ipam|networks]", Usage: "show a summary, or one part in detail", Action: inv.status,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "all-hosts", Usage: "ask every host; the summary is one row per host"},
			&cli.BoolFlag{Name: "watch", Usage: "show each change until Ctrl-C; with --json, one value per line"},
		},
		Description: "On a terminal the summary has hosts, networks and problems. In a pipe it has this host's details, as in Weave Net.\n" +
			"--network is for the part dns.",
	})
}

// status prints the daemon's status. In a pipe the summary has an empty line before and after it. Every failure has exit code 1.
func (inv *invocation) status(c *cli.Context) error {
	sub := strings.Join(c.Args().Slice(), " ")
	if c.Bool("all-hosts") || c.Bool("json") || c.Bool("watch") || c.IsSet("network") {
		if !render.IsPart(sub) {
			return invalidPart(c, sub)
		}
		if c.IsSet("network") && sub != "dns" {
			return misused(c.Command, "--network is for 'weave status dns'")
		}
		if code, message := inv.outcome(withReason(inv.statusWithOptions(c, sub))); code != 0 {
			return console.Exit(console.CodeFailed, message)
		}
		return nil
	}
	var text string
	var err error
	if sub == "" && inv.OnTerminal() {
		text, _ = forPeople(c.Context, inv.Client())
	}
	switch {
	case text != "":
	case sub == "":
		text, err = client.Text(c.Context, inv.Client(), api.GetSummary, api.None{})
		text = "\n" + text + "\n"
	case sub == "connections" && inv.OnTerminal():
		text, _, err = statusQuery{client: inv.Client(), PartRequest: api.PartRequest{Part: sub, Form: api.FormTable}}.fetch(c.Context)
	default:
		text, err = client.Text(c.Context, inv.Client(), api.GetPart, api.PartRequest{Part: sub, Form: inv.form()})
	}
	if err == nil {
		return inv.Print(text, nil)
	}
	code, message := inv.outcome(err)
	if code == console.CodeNotFound && sub != "" {
		return invalidPart(c, sub)
	}
	return console.Exit(console.CodeFailed, message)
}

// forPeople returns the summary for a terminal, and the number of hosts. It returns "" if the daemon is not ready.
func forPeople(ctx context.Context, daemon *client.Client) (text string, hosts int) {
	report, err := client.Get(ctx, daemon, api.GetReport)
	if err != nil || !report.Ready {
		return "", 0
	}
	list, err := client.Get(ctx, daemon, api.ListHosts)
	if err != nil {
		return "", 0
	}
	return render.Overview(report, list), len(list.Hosts)
}

func invalidPart(c *cli.Context, part string) error {
	return usageError("Invalid 'weave status' sub-command: "+part, synopsis(c.Command))
}

// statusWithOptions prints a part of the status, of one host or of all, once or at each change.
func (inv *invocation) statusWithOptions(c *cli.Context, part string) error {
	s := statusQuery{client: inv.Client(), PartRequest: api.PartRequest{Part: part, Form: inv.form()}, allHosts: c.Bool("all-hosts"), network: c.String("network")}
	if c.Bool("json") {
		s.Form, s.indent = api.FormJSON, inv.OnTerminal() || !c.Bool("watch")
	}
	if c.Bool("watch") {
		return inv.watchStatus(c.Context, s)
	}
	text, _, err := s.fetch(c.Context)
	return inv.Print(text, err)
}

// A statusQuery is what the user asked `weave status` for.
type statusQuery struct {
	client *client.Client
	api.PartRequest
	allHosts bool
	network  string // of the names; "" is any
	indent   bool   // JSON
}

// fetch returns the output, and the number of hosts that were asked.
func (s statusQuery) fetch(ctx context.Context) (text string, hosts int, err error) {
	if s.Part == "" && s.Form == api.FormTable && !s.allHosts {
		if text, hosts = forPeople(ctx, s.client); text != "" {
			return text, hosts, nil
		}
	}
	switch {
	case !s.allHosts:
		report, err := s.report(ctx)
		if err != nil {
			return "", 1, err
		}
		if text, err = render.Part(namesIn(report, s.network), s.PartRequest); s.Form == api.FormJSON {
			text = s.json(json.RawMessage(text))
		}
		return text, 1, err
	case s.Part == "":
		survey, err := client.Call(ctx, s.client, api.GetSurvey, api.SurveyRequest{})
		return s.summaries(survey), len(survey.Hosts), err
	}
	parts, err := s.parts(ctx)
	if s.Form == api.FormJSON {
		return s.json(parts), len(parts), err
	}
	return render.Parts(parts, s.Form), len(parts), err
}

// report returns this host's report. It fails if that lacks the network of the query.
func (s statusQuery) report(ctx context.Context) (api.Report, error) {
	report, err := client.Get(ctx, s.client, api.GetReport)
	if err != nil {
		return report, err
	}
	return report, checkNetwork(report, s.network)
}

// parts returns the answers of all hosts. It selects the names of a network itself, because the request has no field for one.
func (s statusQuery) parts(ctx context.Context) ([]api.HostPart, error) {
	if s.network == "" {
		return client.Call(ctx, s.client, api.GetParts, s.PartRequest)
	}
	report, err := s.report(ctx)
	if err != nil {
		return nil, err
	}
	parts, err := client.Call(ctx, s.client, api.GetParts, api.PartRequest{Part: s.Part, Form: api.FormJSON})
	for i, p := range parts {
		if p.Error != "" {
			continue
		}
		theirs := api.Report{Networks: report.Networks, DNS: &api.DNS{}}
		if report.DNS != nil {
			theirs.DNS.Domain = report.DNS.Domain
		}
		bad := json.Unmarshal(p.Status, &theirs.DNS.Entries)
		text, _ := render.Part(namesIn(theirs, s.network), s.PartRequest) // the report has the part
		switch parts[i].Status = nil; {
		case bad != nil:
			parts[i].Error = "read its names: " + bad.Error()
		case s.Form == api.FormJSON:
			parts[i].Status = json.RawMessage(text)
		default:
			parts[i].Text = text
		}
	}
	return parts, err
}

// namesIn returns the report with only the names of a network, or with all for "". An address outside the subnets of all other networks
// is in the default network. The names of external addresses resolve in every network.
func namesIn(report api.Report, network string) api.Report {
	if network == "" || report.DNS == nil {
		return report
	}
	names := *report.DNS
	names.Entries = slices.DeleteFunc(slices.Clone(names.Entries), func(e api.DNSEntry) bool {
		address, _ := netip.ParseAddr(e.Address) // an invalid one is in no subnet
		var in []string
		for _, n := range report.Networks {
			for _, text := range n.Subnets {
				if subnet, err := netip.ParsePrefix(text); err == nil && subnet.Contains(address) {
					in = append(in, n.Name)
				}
			}
		}
		return e.ContainerID != api.Extern && !slices.Contains(in, network) && (in != nil || network != api.DefaultNetwork)
	})
	report.DNS = &names
	return report
}

// follow calls show with the output again and again, until ctx ends or the daemon fails to answer.
func (s statusQuery) follow(ctx context.Context, show func(string)) error {
	if s.allHosts && s.Part == "" {
		complete := false
		return s.client.WatchSurvey(ctx, func(survey api.Survey) error {
			if complete = complete || !slices.ContainsFunc(survey.Hosts, api.Host.Awaited); complete {
				show(s.summaries(survey))
			}
			return nil
		})
	}
	for {
		text, hosts, err := s.fetch(ctx)
		if err != nil {
			return err
		}
		show(text)
		if !wait.Sleep(ctx, api.SurveyInterval(hosts)) {
			return ctx.Err()
		}
	}
}

func (s statusQuery) summaries(survey api.Survey) string {
	if s.Form == api.FormJSON {
		return s.json(survey.Summaries())
	}
	return render.Hosts(survey.Summaries())
}

func (s statusQuery) json(v any) string {
	if s.indent {
		return fileutil.IndentedJSON(v)
	}
	text, _ := json.Marshal(v) // plain data
	return string(text) + "\n"
}
