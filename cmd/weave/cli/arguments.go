package cli

import (
	"cmp"
	"flag"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/util/spelling"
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
// positional arguments. It returns a helpRequest if the arguments ask for help.
func normalize(v *cli.Command, args []string) ([]string, error) {
	line := []string{"weave", v.Name}
	if len(v.Subcommands) > 0 {
		first, rest, err := leadingFlags(v, args)
		switch {
		case err != nil:
			return nil, err
		case len(rest) > 0 && rest[0] == "help":
			return nil, helpRequest{helpTopic(v, rest[1:])}
		case v.Action != nil && (len(rest) == 0 || rest[0] == "--"):
			v.Subcommands = nil // a program may have the name of one
		default:
			if len(rest) > 0 && rest[0] == "--" {
				first, rest = append(first, "--"), rest[1:]
			}
			sub, err := subcommand(v, rest)
			if err != nil {
				_, _, wrongFlag := sortArgs(v, args) // such as --help
				return nil, cmp.Or(wrongFlag, err)
			}
			v, line, args = sub, append(line, sub.Name), slices.Concat(first, rest[1:])
		}
	}
	flags, positionals, err := sortArgs(v, args)
	if err != nil {
		return nil, err
	}
	positionals = respell(v, positionals)
	return slices.Concat(line, flags, []string{"--"}, positionals), checkCount(v, positionals)
}

// A helpRequest is the error for arguments that ask for the help of a command. It wraps flag.ErrHelp.
type helpRequest struct{ topic *cli.Command }

func (helpRequest) Error() string { return flag.ErrHelp.Error() }
func (helpRequest) Unwrap() error { return flag.ErrHelp }

// helpTopic returns the subcommand of v that the first argument names, or else v.
func helpTopic(v *cli.Command, args []string) *cli.Command {
	if sub, err := subcommand(v, args); err == nil {
		return sub
	}
	return v
}

// isHelpFlag reports whether an argument asks for help.
func isHelpFlag(arg string) bool { return arg == "--help" || arg == "-h" }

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
	best := spelling.Closest(word, known)
	if best == "" {
		return ""
	}
	return "Did you mean 'weave " + parent + best + "'? "
}

// subcommand returns the subcommand of v that the first argument names. Unless it has flags of its own, it inherits those of v.
func subcommand(v *cli.Command, args []string) (*cli.Command, error) {
	if len(args) == 0 {
		return nil, misused(v, "the command is missing")
	}
	sub := v.Command(args[0])
	if sub == nil {
		hint := didYouMean(v.Name+" ", args[0], v.Subcommands)
		if v.Action != nil && findFlag(v.Flags, "file") != nil && strings.ContainsAny(args[0], "./") {
			hint = "Put --file before a file to read, or -- before a program to run."
		}
		return nil, misused(v, strings.TrimSpace("unknown command '"+args[0]+"'. "+hint))
	}
	return adopt(v, sub), nil
}

// subcommands returns all subcommands of v, as subcommand would.
func subcommands(v *cli.Command) []*cli.Command {
	for _, sub := range v.Subcommands {
		adopt(v, sub)
	}
	return v.Subcommands
}

// adopt gives a subcommand of v its full name, and the flags that it inherits.
func adopt(v, sub *cli.Command) *cli.Command {
	if sub.HelpName = fullName(v) + " " + sub.Name; sub.Flags == nil {
		sub.Flags = v.Flags
	}
	return sub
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
// HOST --password x`. Everything after "--" is positional, and so are the arguments of a <program>. sortArgs returns a helpRequest if the
// arguments ask for help.
func sortArgs(v *cli.Command, args []string) (flags, positionals []string, err error) {
	program := slices.IndexFunc(strings.Fields(v.ArgsUsage), func(field string) bool { return strings.Contains(field, "<program>") })
	for {
		more, rest, err := leadingFlags(v, args)
		flags = append(flags, more...)
		switch {
		case err != nil || len(rest) == 0:
			return flags, positionals, err
		case rest[0] == "--":
			return flags, append(positionals, rest[1:]...), nil
		case len(positionals) == program:
			return flags, append(positionals, rest...), nil
		}
		positionals, args = append(positionals, rest[0]), rest[1:]
	}
}

// leadingFlags splits args before "--" or the first positional argument.
func leadingFlags(v *cli.Command, args []string) (flags, rest []string, err error) {
	for len(args) > 0 && len(args[0]) > 1 && args[0][0] == '-' && args[0] != "--" {
		name, _, complete := strings.Cut(strings.TrimLeft(args[0], "-"), "=")
		f := findFlag(v.Flags, name)
		if f == nil {
			if f = joinedFlag(v, args[0]); f == nil {
				return nil, nil, unknownFlag(v, name)
			}
			flags, args = append(flags, "-"+f.Names()[0], args[0][2:]), args[1:]
			continue
		}
		flags, args = append(flags, strings.Replace(args[0], name, f.Names()[0], 1)), args[1:] // package cli refuses two names of one flag
		if !takesValue(f) || complete {
			continue
		}
		if len(args) == 0 {
			left, _ := describe(f)
			return nil, nil, misused(v, "a value is missing: "+left)
		}
		flags, args = append(flags, args[0]), args[1:]
	}
	if len(args) > 0 { // a flag whose dashes a word processor has changed would pass for a positional argument
		typed, _, _ := strings.Cut(args[0], "=")
		if plain := spelling.Plain(typed); strings.HasPrefix(plain, "-") && findFlag(v.Flags, strings.TrimLeft(plain, "-")) != nil {
			return nil, nil, usageError(fullName(v)+": unknown option "+typed, "Did you mean "+dashed(strings.TrimLeft(plain, "-"))+"?")
		}
	}
	return flags, args, nil
}

// joinedFlag returns the flag of an argument such as -c1, which is a letter and its value, or nil. Long flags may have one dash too, so a
// word that resembles one of them is taken for a mistake.
func joinedFlag(v *cli.Command, arg string) cli.Flag {
	f := findFlag(v.Flags, arg[1:2])
	if f == nil || !takesValue(f) {
		return nil
	}
	long := []string{"help"}
	for _, f := range v.Flags {
		long = append(long, slices.DeleteFunc(slices.Clone(f.Names()), func(name string) bool { return len(name) == 1 })...)
	}
	if word, _, _ := strings.Cut(arg[1:], "="); flagWord.MatchString(word) && spelling.Closest(word, long) != "" {
		return nil
	}
	return f
}

var flagWord = regexp.MustCompile(`^[A-Za-z-]+$`)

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
	case *timeFlag:
		return "should be a time such as 30s, 2h or 7d"
	}
	return "should be a whole number"
}

// badValue rewrites the error for a flag's value that does not parse. Packages flag and cli name the flag only in the error's text.
func badValue(c *cli.Context, err error, _ bool) error {
	v := c.Command
	fromEnv := regexp.MustCompile(`^could not parse (".*") as \w+ value from environment variable "(\w+)" for flag (\S+): .*`)
	text := fromEnv.ReplaceAllString(err.Error(), "invalid value $1 of the variable $2 for flag -$3: parse error")
	m := regexp.MustCompile(`^(invalid (?:boolean )?value "(?:[^"\\]|\\.)*" [\w ]+ -(\S+): )`).FindStringSubmatch(text)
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
		return helpRequest{v}
	}
	var known []string
	for _, f := range v.VisibleFlags() {
		known = append(known, f.Names()...)
	}
	proposal := ""
	if best := spelling.Closest(name, known); best != "" {
		proposal = "Did you mean " + dashed(best) + "? "
	}
	return usageError(fullName(v)+": unknown option "+dashed(name), proposal+"'"+fullName(v)+" --help' lists the options.")
}
