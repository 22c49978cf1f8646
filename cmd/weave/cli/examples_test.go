package cli

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/tool/lab"
)

// The help of every command has an example, and every example belongs to a command.
func TestEveryCommandHasExample(t *testing.T) {
	var known []string
	for _, v := range Commands() {
		for _, c := range append([]*cli.Command{v}, subcommands(v)...) {
			known = append(known, fullName(c))
			if _, shown, _ := strings.Cut(helpOn(c), "\nExamples:\n"); !v.Hidden && !strings.Contains(shown, fullName(c)) {
				t.Errorf("%s has no example: add one to examples.go", fullName(c))
			}
		}
	}
	for name := range examples {
		if !slices.Contains(known, "weave "+name) {
			t.Errorf("there are examples of %s, but no such command", name)
		}
	}
}

// weaveInLine matches the arguments of weave in a line for a shell.
var weaveInLine = regexp.MustCompile(`\bweave ([^|>)]*)`)

// Every example passes the parser and those checks of its arguments that need no daemon. No action runs.
func TestExamplesParse(t *testing.T) {
	for name, lines := range examples {
		for _, line := range lines {
			args := strings.Fields(strings.ReplaceAll(weaveInLine.FindStringSubmatch(line)[1], "'", ""))
			if !strings.Contains(line, "weave "+name) || args[0] == "run" && isOldRun(args[1:]) {
				t.Errorf("%s: it is no example of %s", line, name)
			}
			v := newApp(Commands(), nil).Command(args[0])
			for _, c := range append([]*cli.Command{v}, v.Subcommands...) {
				c.Before, c.Action = nil, checkArguments
			}
			if faults, _ := faultVerbs(nil); v.Name == "lab" && slices.ContainsFunc(faults, func(f *cli.Command) bool { return f.Name == args[1] }) {
				v = new(invocation).labVerb(func(*cli.Context, lab.Action) error { return nil })
			}
			if err := runCommand(t, v, args[1:]...); err != nil {
				t.Errorf("%s: %v", line, err)
			}
		}
	}
}

// checkArguments makes the checks with which a command's action begins.
func checkArguments(c *cli.Context) (err error) {
	inv := new(invocation)
	switch fullName(c.Command) {
	case "weave launch", "weave connect", "weave forget", "weave check", "weave invite":
		err = checkPeers(c.Args().Slice(), false)
	case "weave attach", "weave detach":
		_, _, err = inv.addressesAndTarget(c)
	case "weave expose", "weave hide":
		_, err = exposeRequest(c)
	case "weave dns-add", "weave dns-remove":
		_, err = inv.nameRequest(c)
	case "weave dial", "weave nc":
		_, err = inv.dialRequest(c)
	case "weave client add":
		_, err = clientRequest(c)
	}
	return err
}
