package main

import (
	"cmp"
	"flag"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	"github.com/xrash/smetrics"
)

// newApp returns the application that runs the given commands. Its errors are returned to the caller, never printed.
func newApp(verbs []*cli.Command, stderr io.Writer) *cli.App {
	// Package cli would take any true value of a flag named h for a request for help, but several commands have -h <name>. sortArgs
	// recognizes requests for help instead.
	cli.HelpFlag = nil
	for _, v := range verbs {
		for _, c := range append([]*cli.Command{v}, v.Subcommands...) {
			c.HideHelp = true // "help" is a valid argument, such as the name of a container
			c.OnUsageError = badValue
		}
	}
	return &cli.App{
		Name: "weave", Commands: verbs, HideHelp: true, ErrWriter: stderr,
		DisableSliceFlagSeparator: true,                         // a password may contain commas
		ExitErrHandler:            func(*cli.Context, error) {}, // the default exits on any error with an ExitCode method
	}
}

// normalize checks the arguments of a command and returns the command line in the order that package cli needs: commands, flags, "--",
// positional arguments. It returns flag.ErrHelp if the arguments ask for help.
func normalize(v *cli.Command, args []string) ([]string, error) {
	flags, positionals, err := sortArgs(v, args)
	if err != nil {
		return nil, err
	}
	line := []string{"weave", v.Name}
	if len(v.Subcommands) > 0 {
		if v, err = subcommand(v, positionals); err != nil {
			return nil, err
		}
		line, positionals = append(line, v.Name), positionals[1:]
	}
	return slices.Concat(line, flags, []string{"--"}, positionals), checkCount(v, positionals)
}

// fullName returns the words that call a command, such as "weave policy set".
func fullName(v *cli.Command) string { return cmp.Or(v.HelpName, "weave "+v.Name) }

// misused returns a usage error with the reason and the command's synopsis.
func misused(v *cli.Command, reason string) error {
	return usageError(fullName(v)+": "+reason, synopsis(v))
}

// unknownVerb returns the error for an unknown command. Its first line is the same as Weave Net's.
func unknownVerb(app *cli.App, verb string) error {
	return usageError("Unknown weave command '"+verb+"'", didYouMean("", verb, app.VisibleCommands())+"'weave help' lists the commands.")
}

// didYouMean returns a sentence that suggests the command closest to word, or "" if none is close.
func didYouMean(parent, word string, commands []*cli.Command) string {
	var known []string
	for _, c := range commands {
		known = append(known, c.Names()...)
	}
	best := closest(word, known)
	if best == "" {
		return ""
	}
	return "Did you mean 'weave " + parent + best + "'? "
}

// closest returns the known word that is most similar to a mistyped one, or "" if none is similar enough.
func closest(word string, known []string) string {
	distance := func(candidate string) int {
		if len(word) > 2 && strings.HasPrefix(candidate, word) {
			return 1
		}
		return smetrics.WagnerFischer(word, candidate, 1, 1, 1)
	}
	near := slices.DeleteFunc(slices.Clone(known), func(candidate string) bool { return distance(candidate) > min(len(word), len(candidate), 6)/2 })
	if len(near) == 0 {
		return ""
	}
	return slices.MinFunc(near, func(a, b string) int { return cmp.Compare(distance(a), distance(b)) })
}

// subcommand returns the subcommand of v that the first argument names. It inherits the flags of v.
func subcommand(v *cli.Command, args []string) (*cli.Command, error) {
	if len(args) == 0 {
		return nil, misused(v, "the command is missing")
	}
	sub := v.Command(args[0])
	if sub == nil {
		return nil, misused(v, strings.TrimSpace("unknown command '"+args[0]+"'. "+didYouMean(v.Name+" ", args[0], v.Subcommands)))
	}
	sub.HelpName, sub.Flags = fullName(v)+" "+sub.Name, v.Flags
	return sub, nil
}

// checkCount checks the number of arguments against ArgsUsage. There <word> is required, [<word>] is optional, and "..." allows any number
// of further arguments.
func checkCount(v *cli.Command, args []string) error {
	var required []string
	most := 0
	for _, field := range strings.Fields(v.ArgsUsage) {
		switch {
		case strings.HasPrefix(field, "..."):
			most = len(args)
			continue
		case !strings.HasPrefix(field, "["):
			required = append(required, field)
		}
		most++
	}
	switch {
	case len(args) < len(required):
		return misused(v, required[len(args)]+" is missing")
	case len(args) > max(most, len(required)):
		return misused(v, "unexpected argument '"+args[most]+"'")
	}
	return nil
}

// sortArgs separates flags from positional arguments. The flag parser stops at the first positional argument, but users write `weave launch
// HOST --password x`. Everything after "--" is positional. sortArgs returns flag.ErrHelp if the arguments ask for help.
func sortArgs(v *cli.Command, args []string) (flags, positionals []string, err error) {
	for i := 0; i < len(args); i++ {
		arg := args[i]
		if arg == "--" {
			return flags, append(positionals, args[i+1:]...), nil
		}
		if len(arg) < 2 || arg[0] != '-' {
			positionals = append(positionals, arg)
			continue
		}
		name, _, complete := strings.Cut(strings.TrimLeft(arg, "-"), "=")
		f := findFlag(v.Flags, name)
		if f == nil {
			return nil, nil, unknownFlag(v, name)
		}
		flags = append(flags, strings.Replace(arg, name, f.Names()[0], 1)) // package cli refuses two names of one flag
		if !takesValue(f) || complete {
			continue
		}
		if i++; i == len(args) {
			left, _ := describe(f)
			return nil, nil, misused(v, "a value is missing: "+left)
		}
		flags = append(flags, args[i])
	}
	return flags, positionals, nil
}

// findFlag returns the flag with the given name or alias, or nil.
func findFlag(flags []cli.Flag, name string) cli.Flag {
	for _, f := range flags {
		if slices.Contains(f.Names(), name) {
			return f
		}
	}
	return nil
}

func takesValue(f cli.Flag) bool { return f.(cli.DocGenerationFlag).TakesValue() }

// valueHint describes the syntax of a flag whose value failed to parse. Packages flag and cli only say "parse error".
func valueHint(f cli.Flag) string {
	switch f.(type) {
	case *cli.BoolFlag:
		return "should be true or false"
	case *cli.DurationFlag:
		return "should be a time such as 30s or 2h"
	}
	return "should be a whole number"
}

// badValue rewrites the error for a flag's value that does not parse. Packages flag and cli name the flag only in the error's text.
func badValue(c *cli.Context, err error, _ bool) error {
	v := c.Command
	fromEnv := regexp.MustCompile(`^could not parse (".*") as \w+ value from environment variable "(\w+)" for flag (\S+): .*`)
	text := fromEnv.ReplaceAllString(err.Error(), "invalid value $1 of the variable $2 for flag -$3: parse error")
	m := regexp.MustCompile(`^(invalid .* -(\S+): )[a-z ]+$`).FindStringSubmatch(text)
	if m == nil {
		return misused(v, text)
	}
	text = m[1] + valueHint(findFlag(v.Flags, m[2]))
	f := findFlag(v.VisibleFlags(), m[2])
	if f == nil || !takesValue(f) {
		return misused(v, text)
	}
	left, right := describe(f)
	return usageError(fullName(v)+": "+text, "Usage: "+left+": "+right)
}

func unknownFlag(v *cli.Command, name string) error {
	if name == "help" || name == "h" {
		return flag.ErrHelp
	}
	var known []string
	for _, f := range v.VisibleFlags() {
		known = append(known, f.Names()...)
	}
	proposal := ""
	if best := closest(name, known); best != "" {
		proposal = "Did you mean " + dashed(best) + "? "
	}
	return usageError(fullName(v)+": unknown option "+dashed(name), proposal+"'weave "+v.Name+" --help' lists the options.")
}
