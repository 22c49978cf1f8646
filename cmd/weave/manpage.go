package main

import (
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
)

// The manual page is the help on all commands, set by man(7)'s macros.

func (inv *invocation) manpage(c *cli.Context) error {
	return inv.print(manual(c.App.VisibleCommands()), nil)
}

func manual(verbs []*cli.Command) string {
	var b strings.Builder
	fmt.Fprintf(&b, ".TH WEAVE 1 \"\" \"weave %s\" \"User Commands\"\n.ad l\n.nh\n", roff(api.Version))
	b.WriteString(".SH NAME\nweave \\- join containers on any number of hosts into one network\n")
	b.WriteString(".SH SYNOPSIS\n.B weave\n.I command\n[options] [arguments]\n")
	b.WriteString(".SH DESCRIPTION\n" + roff(whereThingsAre))
	for _, l := range commandLists(verbs) {
		writeTagged(&b, l)
	}
	for _, v := range verbs {
		fmt.Fprintf(&b, ".SH %s\n%s\n.PP\n%s", strings.ToUpper(roff(v.Name)), roff(strings.TrimPrefix(synopsis(v), "Usage: ")), roff(explanation(v)))
		for _, part := range parts(v) {
			for _, l := range part {
				writeTagged(&b, l)
			}
		}
	}
	return b.String()
}

func writeTagged(b *strings.Builder, l list) {
	fmt.Fprintf(b, ".SS %s\n", roff(l.Heading))
	for _, row := range l.Rows {
		fmt.Fprintf(b, ".TP\n\\fB%s\\fR\n%s\n", roff(row.Left), roff(row.Right))
	}
}

// roff has a text mean itself: no character of it is an instruction.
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
