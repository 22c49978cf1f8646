package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"
)

// widest is the maximum length of a line of help.
const widest = 120

// Every command and every option has its line in the help, under a heading, with the name of its value.
func TestHelp(t *testing.T) {
	inv := &invocation{}
	verbs := inv.verbs()
	all := overview(newApp(verbs, nil))
	checkWidth(t, "help", all)
	for _, v := range verbs {
		if v.Usage == "" || v.Category == "" && !v.Hidden {
			t.Errorf("weave %s has no line in the help: give it a Usage, and a place in the list in cli.go", v.Name)
			continue
		}
		if listed := strings.Contains(all, "\n  "+v.Name+" "); listed == v.Hidden {
			t.Errorf("weave %s: hidden %t, listed %t", v.Name, v.Hidden, listed)
		}
		checkHelp(t, v)
		for _, s := range subcommands(v) {
			if s.Usage == "" || s.Action == nil {
				t.Fatalf("weave %s %s has no Usage or no Action", v.Name, s.Name)
			}
			checkHelp(t, s)
		}
	}
}

// checkHelp checks that the help of a command fits a terminal and has all its options.
func checkHelp(t *testing.T, v *cli.Command) {
	t.Helper()
	text := helpOn(v)
	checkWidth(t, fullName(v), text)
	for _, f := range v.VisibleFlags() {
		value, usage := valueName(f.(cli.DocGenerationFlag).GetUsage())
		if _, isBool := f.(*cli.BoolFlag); usage == "" || isBool != (value == "") {
			t.Errorf("%s %s: its Usage is %q, should say what it does, with the name of a value in backquotes",
				fullName(v), dashed(f.Names()[0]), f.(cli.DocGenerationFlag).GetUsage())
		}
		if left, right := describe(f); !strings.Contains(text, "\n  "+left+" ") || !strings.Contains(text, "  "+right+"\n") {
			t.Errorf("%s --help lacks %q, %q", fullName(v), left, right)
		}
	}
}

// The overview begins with the common commands.
func TestOverviewOrder(t *testing.T) {
	lists := commandLists(newApp(Commands(), nil).VisibleCommands())
	var first []string
	for _, r := range lists[0].Rows {
		first = append(first, r.Left)
	}
	if !slices.Equal(first, commonVerbs) {
		t.Errorf("the overview begins with %v, want %v", first, commonVerbs)
	}
	for _, l := range lists {
		for _, r := range l.Rows {
			if (r.Left == "policy" || r.Left == "client") && l.Heading != "Access" {
				t.Errorf("%s is listed under %q, want Access", r.Left, l.Heading)
			}
		}
	}
}

// Every way to ask for help prints it to standard output and succeeds, also where weave finds no state directory.
func TestRequestedHelp(t *testing.T) {
	t.Setenv("HOME", "")
	asks := func(want string, args ...string) {
		t.Helper()
		var out, errs strings.Builder
		inv := testInvocation(&out, &errs)
		if code := inv.run(t.Context(), args); code != 0 || errs.Len() > 0 || out.String() != want {
			t.Errorf("weave %s: exit code %d, standard error %.80q, standard output %.80q; want 0, nothing and %.80q", args, code, &errs, &out, want)
		}
	}
	app := newApp(Commands(), nil)
	for _, line := range []string{"help", "--help", "-h", "help --help", "help -h"} {
		asks(overview(app), strings.Fields(line)...)
	}
	for _, v := range app.Commands {
		want := helpOn(v)
		if asks(want, "help", v.Name); v.Name == "help" {
			continue
		}
		if asks(want, v.Name, "--help"); findFlag(v.Flags, "h") == nil { // -h may be the option for a host name
			asks(want, v.Name, "-h")
		}
		if len(v.Subcommands) > 0 {
			asks(want, v.Name, "help")
		}
		for _, s := range subcommands(v) {
			want := helpOn(s)
			if !strings.HasPrefix(want, "Usage: weave "+v.Name+" "+s.Name) {
				t.Errorf("the help of %s begins with %.40q", fullName(s), want)
			}
			asks(want, v.Name, s.Name, "--help")
			asks(want, v.Name, s.Name, "-h")
			asks(want, v.Name, "help", s.Name)
			asks(want, "help", v.Name, s.Name)
		}
	}
}

func checkWidth(t *testing.T, name, text string) {
	t.Helper()
	for line := range strings.Lines(text) {
		if len(line) > widest {
			t.Errorf("%s: longer than %d characters: %q", name, widest, line)
		}
	}
}

func TestDescribe(t *testing.T) {
	for _, c := range []struct {
		flag        cli.Flag
		left, right string
	}{
		{&cli.BoolFlag{Name: "off", Usage: "end it"}, "--off", "end it"},
		{&cli.BoolFlag{Name: "ipv6", Usage: "no IPv6", Value: true}, "--ipv6=false", "no IPv6"},
		{&cli.StringFlag{Name: "f", Usage: "read a `file`", Value: "x"}, "-f <file>", "read a file (default: x)"},
		{&cli.StringFlag{Name: "f", Usage: "read a `file`"}, "-f <file>", "read a file"},
		{&cli.IntFlag{Name: "port", Usage: "UDP `port`", Value: 1, EnvVars: []string{"P"}}, "--port <port>", "UDP port (default: 1 or $P)"},
		{timeOption(cli.DurationFlag{Name: "wait", Usage: "for this `time`"}), "--wait <time>", "for this time"},
		{&cli.StringSliceFlag{Name: "h", Usage: "`name` to add", DefaultText: "none"}, "-h <name>...", "name to add (default: none)"},
	} {
		if left, right := describe(c.flag); left != c.left || right != c.right {
			t.Errorf("got %q, %q, want %q, %q", left, right, c.left, c.right)
		}
	}
}

func TestCheckCount(t *testing.T) {
	for _, c := range []struct{ usage, args, fault string }{
		{"", "", ""},
		{"", "x", "unexpected argument 'x'"},
		{"<a> <b>", "1", "<b> is missing"},
		{"<a> <b>", "1 2 3", "unexpected argument '3'"},
		{"[<a>]", "", ""},
		{"[<a>]", "1 2", "unexpected argument '2'"},
		{"<a> ...", "", "<a> is missing"},
		{"<a> ...", "1 2 3", ""},
		{"[<a> ...] <b>", "", "<b> is missing"},
		{"[<a> ...] <b>", "1 2 3", ""},
	} {
		err := checkCount(&cli.Command{Name: "v", ArgsUsage: c.usage}, strings.Fields(c.args))
		if c.fault == "" && err != nil || c.fault != "" && (err == nil || !strings.HasPrefix(err.Error(), "weave v: "+c.fault+"\nUsage: weave v")) {
			t.Errorf("%q with %q: %v, want %q", c.usage, c.args, err, c.fault)
		}
	}
}
