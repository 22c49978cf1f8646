package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/tool/suggest"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/internal/view/console"
	"weave.example/weave/internal/view/render"
)

func (inv *invocation) flowsVerb() *cli.Command {
	return networkListing(&cli.Command{
		Name: "flows", ArgsUsage: "[<end> [<end>]]", Usage: "list who talks to whom, and what the policy has denied", Action: inv.flows,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "denied", Usage: "only what the policy denies, or would deny in an audit"},
			&cli.BoolFlag{Name: "follow", Aliases: []string{"f"}, Usage: "print a line for new connections as they come; with --json, one flow per line"},
			timeOption(cli.DurationFlag{Name: "for", Usage: "watch for this `time`", Value: 3 * time.Second, DefaultText: "3s"}),
		},
		Description: "It lists the denials of the last hour, and the connections that are active while it watches, on all hosts.\n" +
			"An end may also be a Compose service or project, a workload or namespace, a client, a host or a subnet.",
	})
}

func (inv *invocation) suggestCommand() *cli.Command {
	return &cli.Command{
		Name: "suggest", Usage: "watch the traffic, and print a policy that allows just that", Action: inv.suggestPolicy,
		Flags: []cli.Flag{
			timeOption(cli.DurationFlag{Name: "for", Usage: "watch for this `time`; Ctrl-C ends it sooner", Value: time.Minute, DefaultText: "1m"}),
			&cli.StringFlag{Name: "label", Usage: "group containers by the label with this `key`, if they have it"},
			&cli.StringFlag{Name: "labels", Usage: "print a Compose override file with a label weave.allow-from for each service of this `project`"},
		},
		Description: "In a Kubernetes cluster it prints NetworkPolicy objects, unless --label or --labels is given.",
	}
}

// watchTime returns the option --for.
func watchTime(c *cli.Context) (time.Duration, error) {
	if c.Duration("for") <= 0 {
		return 0, misused(c.Command, "--for needs a time above zero, such as 30s or 10m")
	}
	return c.Duration("for"), nil
}

func (inv *invocation) flows(c *cli.Context) (err error) {
	q := api.FlowsRequest{Ends: c.Args().Slice(), Network: c.String("network"), Denied: c.Bool("denied")}
	switch q.For, err = watchTime(c); {
	case err != nil:
		return err
	case c.IsSet("for"):
	case c.Bool("follow"):
		q.For = 0
	case q.Denied: // the hosts have them already
		q.For = time.Millisecond
	}
	if c.Bool("follow") {
		return inv.followFlows(c.Context, q, c.Bool("json"))
	}
	list, _, err := inv.gatherFlows(c.Context, q)
	switch {
	case err != nil:
		return err
	case c.Bool("json"):
		return printList(inv, c, list, "")
	case len(list) == 0 && q.Denied:
		fmt.Fprintln(inv.Stderr, "No denials in the last hour.")
	case len(list) == 0:
		fmt.Fprintln(inv.Stderr, "No traffic while weave watched. Watch longer with --for 1m, or with --follow.")
	default:
		return inv.Print(render.Flows(list, time.Now()), nil)
	}
	return nil
}

// watchFlows passes updates to handle until the request's time or ctx ends. It warns of each new note, and returns them all. If the daemon
// stops meanwhile, it goes on with the next one, whose flows get new IDs.
func (inv *invocation) watchFlows(ctx context.Context, q api.FlowsRequest, handle func(api.FlowsUpdate) error) (notes []string, err error) {
	note := func(text string) {
		if !slices.Contains(notes, text) {
			notes = append(notes, text)
			inv.Warn("%s", render.OneLine(text))
		}
	}
	end := time.Now().Add(q.For)
	var stopped time.Time // when the last stream broke off
	var firstID uint64    // of this stream
	wait.Until(ctx, reconnectInterval, func() bool {
		var answered bool
		var failed error
		err = client.Watch(ctx, inv.Client(), api.WatchFlows, q, func(u api.FlowsUpdate) error {
			answered = true
			for _, text := range u.Notes {
				note(text)
			}
			if failed = handle(continued(u, firstID, stopped)); failed == nil && u.Done {
				failed = errFlowsDone
			}
			return failed
		})
		if ctx.Err() != nil || failed != nil || !answered && stopped.IsZero() {
			return true
		}
		if err = nil; answered {
			stopped, firstID = time.Now(), firstID+1<<32
			note("weave stopped on this host at " + stopped.Format(time.TimeOnly) + "; allowed flows are missing until it is back")
		}
		if q.For == 0 {
			return false
		}
		q.For = time.Until(end) - reconnectInterval
		return q.For <= 0
	})
	if errors.Is(err, errFlowsDone) || ctx.Err() != nil {
		err = nil
	}
	return notes, err
}

// continued returns an update with its IDs above firstID, and without the denials that an earlier stream has had.
func continued(u api.FlowsUpdate, firstID uint64, since time.Time) api.FlowsUpdate {
	u.Flows = slices.DeleteFunc(u.Flows, func(f api.SeenFlow) bool { return f.LastSeen.Before(since) })
	for i := range u.Flows {
		u.Flows[i].ID += firstID
	}
	for i := range u.Gone {
		u.Gone[i] += firstID
	}
	return u
}

var errFlowsDone = errors.New("all hosts have watched for long enough")

// gatherFlows returns the flows at the end of a request's time or at a signal, the denied ones last, and why they are incomplete.
func (inv *invocation) gatherFlows(ctx context.Context, q api.FlowsRequest) (list []api.SeenFlow, notes []string, err error) {
	interrupted, stop := wait.Interruptible(ctx)
	defer stop()
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	const lastReports = 1500 * time.Millisecond // for the traffic of just before the signal
	defer context.AfterFunc(interrupted, func() { time.AfterFunc(lastReports, cancel) })()
	all := map[uint64]api.SeenFlow{}
	notes, err = inv.watchFlows(ctx, q, func(u api.FlowsUpdate) error {
		for _, f := range u.Flows {
			all[f.ID] = f
		}
		for _, id := range u.Gone {
			delete(all, id)
		}
		return nil
	})
	list = slices.AppendSeq([]api.SeenFlow{}, maps.Values(all))
	slices.SortFunc(list, func(a, b api.SeenFlow) int {
		return cmp.Or(cmp.Compare(a.Verdict, b.Verdict), cmp.Compare(a.From.String(), b.From.String()), cmp.Compare(a.To.String(), b.To.String()),
			cmp.Compare(a.Proto, b.Proto), cmp.Compare(a.Port, b.Port), a.LastSeen.Compare(b.LastSeen))
	})
	return list, notes, err
}

// followFlows prints each flow when it is new or its count has grown.
func (inv *invocation) followFlows(ctx context.Context, q api.FlowsRequest, asJSON bool) error {
	ctx, stop := wait.Interruptible(ctx)
	defer stop()
	counts := map[uint64]uint64{}
	_, err := inv.watchFlows(ctx, q, func(u api.FlowsUpdate) error { return inv.Print(newFlows(u, counts, asJSON), nil) })
	return err
}

// newFlows returns the lines for an update. counts holds the last printed count of each flow.
func newFlows(u api.FlowsUpdate, counts map[uint64]uint64, asJSON bool) string {
	var b strings.Builder
	for _, f := range u.Flows {
		if last, printed := counts[f.ID]; printed && last == f.Count {
			continue
		}
		if counts[f.ID] = f.Count; asJSON {
			_ = json.NewEncoder(&b).Encode(f) // plain data
		} else {
			b.WriteString(render.Flow(f))
		}
	}
	for _, id := range u.Gone {
		delete(counts, id)
	}
	return b.String()
}

func (inv *invocation) suggestPolicy(c *cli.Context) (err error) {
	q := api.FlowsRequest{Label: c.String("label")}
	if q.For, err = watchTime(c); err != nil {
		return err
	}
	var cluster *api.Cluster
	project := c.String("labels")
	if c.IsSet("labels") {
		if err := inv.checkProject(c, project); err != nil {
			return err
		}
	} else if q.Label == "" {
		if cluster, err = client.Get(c.Context, inv.Client(), api.GetCluster); err != nil { // rather now than after the watch
			return err
		}
	}
	began := time.Now()
	if console.IsTerminal(os.Stderr) {
		fmt.Fprintf(inv.Stderr, "Watching all hosts until %s. Use every part of your applications now; Ctrl-C ends sooner.\n", began.Add(q.For).Format(time.TimeOnly))
	}
	finish := inv.gatherEnds(c.Context, q.Label)
	list, notes, err := inv.gatherFlows(c.Context, q)
	known, listed := finish()
	if err != nil {
		return err
	}
	if !listed {
		notes = append(notes, "groups may match other services too, because the daemon did not list the containers")
		inv.Warn("%s", notes[len(notes)-1])
	}
	took := min(time.Since(began).Round(time.Second), q.For)
	if list = slices.DeleteFunc(list, func(f api.SeenFlow) bool { return f.LastSeen.Before(began) }); len(list) == 0 {
		return fmt.Errorf("there was no traffic in %v, so the policy would deny everything; use your applications while weave watches, or give a longer --for", took)
	}
	comments := []string{fmt.Sprintf("This allows the traffic of %v from %s.", took, began.Format(time.DateTime))}
	for _, text := range notes {
		comments = append(comments, "Warning: "+text)
	}
	var text string
	var warnings []string
	if project != "" {
		comments[0] += " Read it, and then run 'docker compose -f compose.yaml -f FILE up -d'."
		if text, warnings, err = suggest.Labels(project, list, known, comments); err != nil {
			return err
		}
	} else if cluster == nil {
		comments[0] += " Try it with 'weave policy set --audit FILE'."
		text, warnings = suggest.Policy(list, known, comments)
	} else {
		if now, _ := client.Get(context.WithoutCancel(c.Context), inv.Client(), api.GetCluster); now != nil { // otherwise new pods are left out, with a warning
			cluster = now
		}
		comments[0] += " Read it, and then run 'kubectl apply -f FILE'."
		text, warnings = suggest.NetworkPolicies(list, known, *cluster, comments)
	}
	for _, w := range warnings {
		inv.Warn("%s", render.OneLine(w))
	}
	if text == "" {
		return fmt.Errorf("no workload had traffic for a NetworkPolicy in %v; use your applications while weave watches, or give a longer --for", took)
	}
	return inv.Print(text, nil)
}

// checkProject returns an error if --labels can suggest nothing for a project, however long it watches.
func (inv *invocation) checkProject(c *cli.Context, project string) error {
	if c.IsSet("label") {
		return misused(c.Command, "--labels groups containers by their Compose service; leave out --label")
	}
	known, err := client.Call(c.Context, inv.Client(), api.ListKnownEnds, api.KnownEndsRequest{})
	if err == nil {
		_, err = suggest.Services(project, known)
	}
	return err
}

// gatherEnds collects the ends that the daemon knows until finish is called. That reports whether the daemon has ever answered.
func (inv *invocation) gatherEnds(ctx context.Context, label string) (finish func() ([]api.KnownEnd, bool)) {
	const interval = 5 * time.Second // well within the time for which the daemon remembers a container

	ctx = context.WithoutCancel(ctx) // a signal only ends the watch
	var all map[api.FlowEnd]api.KnownEnd
	read := func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, interval)
		defer cancel()
		list, err := client.Call(ctx, inv.Client(), api.ListKnownEnds, api.KnownEndsRequest{Label: label})
		if err == nil && all == nil {
			all = map[api.FlowEnd]api.KnownEnd{}
		}
		for _, e := range slices.Backward(list) {
			all[e.FlowEnd] = e
		}
	}
	stop := wait.Alongside(ctx, func(ctx context.Context) {
		wait.Until(ctx, interval, func() bool { read(ctx); return false })
	})
	return func() ([]api.KnownEnd, bool) {
		stop()
		read(ctx)
		return slices.SortedFunc(maps.Values(all), func(a, b api.KnownEnd) int { return a.Address.Compare(b.Address) }), all != nil
	}
}
