package cli

import (
	"cmp"
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/tool/top"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/view/console"
)

func (inv *invocation) topVerb() *cli.Command {
	return &cli.Command{
		Name: "top", ArgsUsage: "[containers|links|hosts|clients|problems]", Usage: "watch rates, round trips and loss", Action: inv.top,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "view", Usage: "`view` to start with: containers, links, hosts, clients or problems"},
			&cli.StringFlag{Name: "sort", Usage: "`order` of the rows: rate, rtt, loss or name", DefaultText: "rate"},
			&cli.StringFlag{Name: "filter", Usage: "only rows with all these `words`"},
			&cli.BoolFlag{Name: "once", Usage: "measure for a second and print a table, as without a terminal"},
			&cli.BoolFlag{Name: "json", Usage: "like --once, but print the rows of a view as JSON, or without a view the whole survey"},
		},
		Description: "It shows all hosts. Rates are bits per second. ? lists the keys, and q ends it.",
	}
}

func (inv *invocation) top(c *cli.Context) error {
	options := top.Options{
		View: cmp.Or(c.Args().First(), c.String("view")), Sort: c.String("sort"), Filter: c.String("filter"), Colour: os.Getenv("NO_COLOR") == "",
	}
	model, err := top.New(options)
	switch {
	case err != nil:
		return misused(c.Command, err.Error())
	case c.IsSet("view") && c.String("view") != options.View:
		return misused(c.Command, "two views are given; choose one")
	case c.Bool("json") && options.View == "" && options.Sort+options.Filter != "":
		return misused(c.Command, "with --json, --sort and --filter need a view, as in 'weave top links --json --sort rtt'")
	case !c.Bool("once") && !c.Bool("json") && inv.canRedraw() && console.IsTerminal(os.Stdin):
		return inv.runTop(c.Context, model)
	}
	survey, err := client.Call(c.Context, inv.Client(), api.GetSurvey, api.SurveyRequest{Rates: true})
	if err != nil {
		return err
	}
	if c.Bool("json") && options.View == "" {
		return inv.Print(fileutil.IndentedJSON(survey), nil)
	}
	model.Update(survey)
	for _, text := range model.Omissions() {
		inv.Warn("%s", text)
	}
	if c.Bool("json") {
		return inv.Print(fileutil.IndentedJSON(model.Data()), nil)
	}
	return inv.Print(model.Table(), nil)
}

// runTop shows the survey on the terminal until the user quits. It fails if the first answer does, and waits out later failures.
func (inv *invocation) runTop(ctx context.Context, model *top.Model) error {
	ctx, cancel := signal.NotifyContext(ctx, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
	defer cancel()
	daemon := inv.Client()
	updates, stop := subscribe(ctx, func(ctx context.Context, show func(api.Survey)) error {
		return daemon.WatchSurvey(ctx, func(s api.Survey) error { show(s); return nil })
	})
	defer stop()
	select {
	case <-ctx.Done():
		return nil
	case first := <-updates:
		if first.err != nil {
			return first.err
		}
		model.Update(first.value)
	}
	d := &display{in: os.Stdin, out: inv.Stdout}
	if err := d.enter(); err != nil {
		return err
	}
	defer d.leave()
	return inv.interact(ctx, d, model, updates)
}

// Every host sends its own updates, so top collects them between two drawings. It rests longer after a large survey took long to draw.
const (
	firstRest  = 200 * time.Millisecond // the other hosts answer within it
	leastRest  = time.Second
	mostRest   = 5 * time.Second
	restFactor = 200
)

// interact passes keys and updates to the model and draws it.
func (inv *invocation) interact(ctx context.Context, d *display, model *top.Model, updates <-chan delivery[api.Survey]) error {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGWINCH, syscall.SIGCONT)
	defer signal.Stop(signals)
	var waiting *delivery[api.Survey] // the latest update, if the model does not have it yet
	typed, rested := d.typed(), time.After(firstRest)
	for changed := true; ; {
		if waiting != nil && rested == nil {
			began := time.Now()
			if waiting.err != nil {
				model.Fail(inv.outage(waiting.err))
			} else {
				model.Update(waiting.value)
			}
			waiting, changed, rested = nil, true, time.After(min(max(restFactor*time.Since(began), leastRest), mostRest))
		}
		if changed {
			if err := d.draw(model.Render(terminalSize(d.out))); err != nil {
				return err
			}
		}
		var err error
		select {
		case <-ctx.Done():
			return nil
		case u := <-updates:
			waiting, changed = &u, false
		case <-rested:
			rested, changed = nil, false
		case s := <-signals:
			if d.shown, changed = nil, true; s == syscall.SIGCONT {
				err = d.enter()
			}
		case text, open := <-typed:
			switch action := model.Type(text); {
			case !open || action == top.Quit:
				return nil
			case action == top.Suspend:
				err = d.suspend()
			case action == top.Redraw:
				d.shown = nil
			}
			changed = true
		}
		if err != nil {
			return err
		}
	}
}
