package cli

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/console"
	"weave.example/weave/internal/fileutil"
	"weave.example/weave/internal/render"
	"weave.example/weave/internal/wait"
)

func (inv *invocation) statusVerb() *cli.Command {
	return &cli.Command{
		Name: "status", ArgsUsage: "[targets|connections|peers|dns|ipam|networks]", Usage: "show a summary, or one part in detail", Action: inv.status,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "all-hosts", Usage: "ask every host; the summary is one row per host"},
			&cli.BoolFlag{Name: "json", Usage: "print JSON; with --watch, one value per line"},
			&cli.BoolFlag{Name: "watch", Usage: "show each change until Ctrl-C"},
		},
	}
}

func (inv *invocation) psVerb() *cli.Command {
	return &cli.Command{
		Name: "ps", ArgsUsage: "[<target> ...]", Usage: "list attached containers with their MAC and IP addresses", Action: inv.ps,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "all-hosts", Usage: "list those of every host; <target> may also be an address, or name any host"},
			&cli.BoolFlag{Name: "json", Usage: "print JSON"},
		},
	}
}

// status prints the daemon's status. The summary has an empty line before and after it. Every failure has exit code 1.
func (inv *invocation) status(c *cli.Context) error {
	sub := strings.Join(c.Args().Slice(), " ")
	if c.Bool("all-hosts") || c.Bool("json") || c.Bool("watch") {
		if !render.IsPart(sub) {
			return invalidPart(c, sub)
		}
		if code, message := inv.outcome(withReason(inv.statusWithOptions(c, sub))); code != 0 {
			return console.Exit(console.CodeFailed, message)
		}
		return nil
	}
	var text string
	var err error
	switch {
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
	if code == console.CodeNotFound && sub != "" && sub != "networks" { // a 404 for networks means an older daemon, not a wrong subcommand
		return invalidPart(c, sub)
	}
	return console.Exit(console.CodeFailed, message)
}

// form returns the form of text that suits standard output.
func (inv *invocation) form() api.Form {
	if inv.OnTerminal() {
		return api.FormTable
	}
	return api.FormText
}

func invalidPart(c *cli.Context, part string) error {
	return usageError("Invalid 'weave status' sub-command: "+part, synopsis(c.Command))
}

// statusWithOptions prints a part of the status, of one host or of all, once or at each change.
func (inv *invocation) statusWithOptions(c *cli.Context, part string) error {
	s := statusQuery{client: inv.Client(), PartRequest: api.PartRequest{Part: part, Form: inv.form()}, allHosts: c.Bool("all-hosts")}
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
	indent   bool // JSON
}

// fetch returns the output, and the number of hosts that were asked.
func (s statusQuery) fetch(ctx context.Context) (text string, hosts int, err error) {
	switch {
	case !s.allHosts:
		report, err := client.Get(ctx, s.client, api.GetReport) // the daemon of an earlier release serves only the text
		if err != nil {
			return "", 1, err
		}
		if text, err = render.Part(report, s.PartRequest); s.Form == api.FormJSON {
			text = s.json(json.RawMessage(text))
		}
		return text, 1, err
	case s.Part == "":
		survey, err := client.Call(ctx, s.client, api.GetSurvey, api.SurveyRequest{})
		return s.summaries(survey), len(survey.Hosts), err
	}
	parts, err := client.Call(ctx, s.client, api.GetParts, s.PartRequest)
	if s.Form == api.FormJSON {
		return s.json(parts), len(parts), err
	}
	return render.Parts(parts, s.Form), len(parts), err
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

// ps lists attached containers. It prints nothing and succeeds if no daemon was ever launched. An unknown name is only a warning.
func (inv *invocation) ps(c *cli.Context) error {
	names := c.Args().Slice()
	if c.Bool("all-hosts") {
		return inv.psFromSurvey(c, names)
	}
	for i := range names {
		var err error
		if names[i], err = inv.localTarget(c, names[i]); err != nil {
			return err
		}
	}
	if c.Bool("json") {
		return inv.psFromSurvey(c, names)
	}
	q := api.ContainersRequest{Names: names}
	if inv.OnTerminal() {
		q.Show = "names"
	}
	text, err := client.Text(c.Context, inv.Client(), api.ListContainers, q)
	if code, _ := inv.outcome(err); code == console.CodeNoDaemon && !inv.Dirs.Launched() && inv.OtherDaemonHint() == "" {
		return nil
	}
	return inv.Print(text, err)
}

// psFromSurvey lists the containers of all hosts, or those of this one as JSON. It treats unknown names as ps does.
func (inv *invocation) psFromSurvey(c *cli.Context, names []string) error {
	survey, err := client.Call(c.Context, inv.Client(), api.GetSurvey, api.SurveyRequest{})
	if err != nil {
		return err
	}
	if !c.Bool("all-hosts") {
		survey.Hosts = slices.DeleteFunc(survey.Hosts, func(h api.Host) bool { return h.Name != survey.Self })
	}
	list, unknown := survey.ListContainers(names)
	text := render.HostContainers(list, inv.form())
	if c.Bool("json") {
		text = fileutil.IndentedJSON(list)
	}
	err = inv.Print(text, nil)
	for _, name := range unknown {
		_, why := survey.FindContainer(name)
		inv.Warn("%v", why)
	}
	return err
}
