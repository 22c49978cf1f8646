package cli

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
)

// The help derives from the commands and flags. A flag's Usage is its line of help, and the word in backquotes there names its value. A
// command's Usage is its line in `weave help`, ArgsUsage describes its arguments, and Description adds details. Examples are in
// examples.go.

// helpVerb returns the entry of help in the overview. It has no action, because dispatch handles it.
func helpVerb() *cli.Command {
	return &cli.Command{Name: "help", ArgsUsage: "[<command> ...]", Usage: "explain weave, or a command"}
}

// under puts flags or commands under a heading of the help.
func under[T any](heading string, list ...T) []T {
	for _, item := range list {
		field(item, "Category").SetString(heading)
	}
	return list
}

// hidden removes flags from the help.
func hidden(flags []cli.Flag) []cli.Flag {
	for _, f := range flags {
		field(f, "Hidden").SetBool(true)
	}
	return flags
}

// field returns a field that all flag types of package cli have, but that no interface can set.
func field(item any, name string) reflect.Value {
	return reflect.ValueOf(item).Elem().FieldByName(name)
}

// terms explains placeholders. The help of a command lists those that it uses.
var terms = [][2]string{
	{"<peer>", "host[:port]; the port is that of this host unless given"},
	{"<peer-id>", "name or nickname of a peer, as 'weave status peers' shows them"},
	{"<addr>", "10.2.1.1/24: this address; net:10.2.1.0/24: a free one of this subnet; net:default: of the default subnet"},
	{"<target>", "container of this host: name, name.network, project/service, id or address (docker:web, podman:web if both\n" +
		"have it); name under /run/netns, path of a network namespace, or id of a process"},
	{"<end>", "container or client: name, name.network, project/service, id or address, each also with @host"},
	{"<mode>", "consensus[=count]: a majority of that many peers decides; seed=name,...: these peers do;\nobserver: wait for the others"},
	{"<mapping>", "[IP:]port:host:port[/udp]: where to listen, and where that leads"},
	{"<nodes>", "names of nodes, separated by commas: n1,n2 or n1..n9"},
	{"<exported>", "[ip:]port[/udp] of this host"},
	{"<imported>", "name[:port][/udp] in the network"},
}

// The help templates of package cli are replaced, because they sort headings and flags by name and have another layout.
const (
	overviewTemplate = `Usage: weave <command> [options] [arguments]

weave joins containers on any number of hosts into one network.
Run 'weave launch' on the first host, and 'weave invite' there prints the command for the others.
{{template "lists" commandLists .VisibleCommands}}
'weave <command> --help' explains a command and its options.

` + directoriesHelp

	commandTemplate = `{{synopsis .}}

{{explanation .}}{{range parts .}}{{template "lists" .}}{{end}}{{with examples .}}
Examples:
{{range .}}  {{.}}
{{end}}{{end}}{{if .Subcommands}}
'{{fullName .}} <command> --help' explains a command and its options.
{{end}}`

	// listsTemplate prints lists whose second columns all start at the same offset.
	listsTemplate = `{{define "lists"}}{{$offset := columnOffset .}}{{range .}}
{{.Heading}}:
{{range .Rows}}{{printf "%-*s" $offset (print "  " .Left)}}{{wrap .Right $offset}}
{{end}}{{end}}{{end}}`
)

// overview returns the text of `weave help`, which has one line for each command.
func overview(app *cli.App) string { return renderHelp(overviewTemplate, app) }

// helpOn returns the help of one command.
func helpOn(v *cli.Command) string { return renderHelp(commandTemplate, v) }

func renderHelp(template string, data any) string {
	var b strings.Builder
	cli.HelpPrinterCustom(&b, template+listsTemplate, data, map[string]any{
		"commandLists": commandLists, "synopsis": synopsis, "explanation": explanation, "parts": parts, "columnOffset": columnOffset,
		"examples": examplesOf, "fullName": fullName,
	})
	return b.String()
}

// commonVerbs lists the commands that the overview begins with, in the order in which a new user needs them.
var commonVerbs = []string{"launch", "invite", "join", "hosts", "leave", "remove", "password", "status", "ps", "expose", "ui", "check", "trace", "stop"}

// commandLists returns one row for each command: first those of commonVerbs, then the others by category.
func commandLists(verbs []*cli.Command) []list {
	rank := func(v *cli.Command) int {
		if i := slices.Index(commonVerbs, v.Name); i >= 0 {
			return i
		}
		return len(commonVerbs)
	}
	sorted := slices.SortedStableFunc(slices.Values(verbs), func(a, b *cli.Command) int { return cmp.Compare(rank(a), rank(b)) })
	return grouped(sorted, func(v *cli.Command) (group, left, right string) {
		if slices.Contains(commonVerbs, v.Name) {
			return "Common commands", v.Name, v.Usage
		}
		return v.Category, v.Name, v.Usage
	})
}

const directoriesHelp = `State is kept in WEAVE_STATE_DIR (/var/lib/weave for root, else ~/.local/state/weave), sockets in
WEAVE_RUN_DIR (/run/weave for root, else $XDG_RUNTIME_DIR/weave).
`

// explanation returns a command's Usage as a sentence, followed by its Description.
func explanation(v *cli.Command) string {
	text := strings.ToUpper(v.Usage[:1]) + v.Usage[1:] + ".\n"
	if v.Description != "" {
		text += v.Description + "\n"
	}
	return text
}

// parts returns the lists in a command's help: its subcommands, its options, and the terms that it uses.
func parts(v *cli.Command) [][]list {
	subcommands := grouped(v.Subcommands, func(s *cli.Command) (group, left, right string) {
		return "Commands", strings.TrimSpace(s.Name + " " + s.ArgsUsage), s.Usage
	})
	options := grouped(v.VisibleFlags(), func(f cli.Flag) (group, left, right string) {
		left, right = describe(f)
		return cmp.Or(f.(cli.CategorizableFlag).GetCategory(), "Options"), left, right
	})
	text := synopsis(v) + explanation(v) + fmt.Sprint(subcommands, options)
	used := slices.DeleteFunc(slices.Clone(terms), func(t [2]string) bool { return !strings.Contains(text, t[0]) })
	return [][]list{subcommands, options, grouped(used, func(t [2]string) (group, left, right string) { return "Where", t[0], t[1] })}
}

// synopsis returns the usage line of a command.
func synopsis(v *cli.Command) string {
	if v.UsageText != "" {
		return "Usage: " + v.UsageText
	}
	parts := []string{"Usage:", fullName(v)}
	if len(v.Subcommands) > 0 {
		var subs []string
		for _, s := range v.Subcommands {
			subs = append(subs, s.Name)
		}
		parts = append(parts, strings.Join(subs, "|"))
	}
	if len(v.VisibleFlags()) > 0 {
		parts = append(parts, "[options]")
	}
	if v.ArgsUsage != "" {
		parts = append(parts, v.ArgsUsage)
	}
	return strings.Join(parts, " ")
}

// describe returns the two columns of a flag's help: its syntax, and its description with the default.
func describe(f cli.Flag) (left, right string) {
	doc := f.(cli.DocGenerationFlag)
	value, text := valueName(doc.GetUsage())
	left = dashed(f.Names()[0])
	fallback := doc.GetDefaultText()
	switch flag := f.(type) {
	case *cli.BoolFlag:
		if fallback = flag.DefaultText; flag.Value && fallback == "" { // on by default
			left += "=false"
		}
	case *cli.StringFlag:
		fallback = cmp.Or(flag.DefaultText, flag.Value) // without the quotes that package cli adds
		left += " <" + value + ">"
	case *cli.StringSliceFlag:
		left += " <" + value + ">..."
	default:
		left += " <" + value + ">"
	}
	for _, env := range doc.GetEnvVars() {
		fallback += " or $" + env
	}
	if !slices.Contains([]string{"", "0", "0s"}, fallback) {
		text += " (default: " + fallback + ")"
	}
	return left, text
}

// dashed returns a flag's name with one dash before a letter, or two before a word.
func dashed(name string) string {
	if len(name) == 1 {
		return "-" + name
	}
	return "--" + name
}

// valueName returns the word in backquotes in a flag's usage, and the usage without the backquotes.
func valueName(usage string) (value, text string) {
	before, rest, _ := strings.Cut(usage, "`")
	value, after, _ := strings.Cut(rest, "`")
	return value, before + value + after
}

// A list is a heading with rows of two columns.
type list struct {
	Heading string
	Rows    []row
}

type row struct{ Left, Right string }

// grouped returns one row for each item and one list for each group, in the order of first appearance.
func grouped[T any](items []T, columns func(T) (group, left, right string)) []list {
	var lists []list
	for _, item := range items {
		group, left, right := columns(item)
		i := slices.IndexFunc(lists, func(l list) bool { return l.Heading == group })
		if i < 0 {
			i = len(lists)
			lists = append(lists, list{Heading: group})
		}
		lists[i].Rows = append(lists[i].Rows, row{left, right})
	}
	return lists
}

// columnOffset returns where the second column starts: after the widest first column and two spaces on each side of it.
func columnOffset(lists []list) int {
	width := 0
	for _, l := range lists {
		for _, r := range l.Rows {
			width = max(width, len(r.Left))
		}
	}
	return width + 4
}

// manpage prints the help of all commands as a man(7) page.
func (inv *invocation) manpage(c *cli.Context) error {
	return inv.Print(manual(c.App.VisibleCommands()), nil)
}

func manual(verbs []*cli.Command) string {
	var b strings.Builder
	fmt.Fprintf(&b, ".TH WEAVE 1 \"\" \"weave %s\" \"User Commands\"\n.ad l\n.nh\n", roff(api.Version))
	b.WriteString(".SH NAME\nweave \\- join containers on any number of hosts into one network\n")
	b.WriteString(".SH SYNOPSIS\n.B weave\n.I command\n[options] [arguments]\n")
	b.WriteString(".SH DESCRIPTION\n" + roff(directoriesHelp))
	for _, l := range commandLists(verbs) {
		writeTagged(&b, l)
	}
	for _, v := range verbs {
		writeCommand(&b, v)
		for _, sub := range subcommands(v) {
			writeCommand(&b, sub)
		}
	}
	return b.String()
}

func writeCommand(b *strings.Builder, v *cli.Command) {
	title := strings.ToUpper(strings.TrimPrefix(fullName(v), "weave "))
	fmt.Fprintf(b, ".SH %s\n%s\n.PP\n%s", roff(title), roff(strings.TrimPrefix(synopsis(v), "Usage: ")), roff(explanation(v)))
	for _, part := range parts(v) {
		for _, l := range part {
			writeTagged(b, l)
		}
	}
	fmt.Fprintf(b, ".SS Examples\n.nf\n%s\n.fi\n", roff(strings.Join(examplesOf(v), "\n")))
}

func writeTagged(b *strings.Builder, l list) {
	fmt.Fprintf(b, ".SS %s\n", roff(l.Heading))
	for _, row := range l.Rows {
		fmt.Fprintf(b, ".TP\n\\fB%s\\fR\n%s\n", roff(row.Left), roff(row.Right))
	}
}

// roff escapes text so that roff prints it literally.
func roff(text string) string {
	text = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, "^", `\(ha`, "~", `\(ti`).Replace(text)
	var b strings.Builder
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, ".") {
			b.WriteString(`\&`)
		}
		b.WriteString(line)
	}
	return b.String()
}
