package cli

import (
	"cmp"
	"context"
	"embed"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/node/config"
)

// Shells complete a line by running `weave complete -- WORD…`, which prints the candidates for the last word. The shell scripts therefore
// work with any release of the program. The completion protocol of package cli is not used, because it runs the command itself if the line
// contains "--".

// completionScripts holds one script for each shell.
//
//go:embed completion
var completionScripts embed.FS

// CompletionTimeout bounds the wait for the daemon's answer, because the user waits too. Tests raise it.
var CompletionTimeout = time.Second

// completeFiles makes the shell complete file names.
const completeFiles = ":files"

// A proposal is a candidate word with its description.
type proposal struct{ word, meaning string }

// completionVerbs returns the hidden commands that shells and packaging scripts run.
func (inv *invocation) completionVerbs() []*cli.Command {
	return []*cli.Command{
		{Name: "complete", Hidden: true, ArgsUsage: "<word> ...", Usage: "print the completions of a command line", Action: inv.complete},
		{
			Name: "completion", Hidden: true, Usage: "print the completion script for a shell", Subcommands: []*cli.Command{
				{Name: "bash", Usage: "for bash", Action: inv.completion},
				{Name: "zsh", Usage: "for zsh", Action: inv.completion},
				{Name: "fish", Usage: "for fish", Action: inv.completion},
			},
		},
		{Name: "manpage", Hidden: true, Usage: "print the manual page", Action: inv.manpage},
	}
}

func (inv *invocation) completion(c *cli.Context) error {
	text, err := completionScripts.ReadFile("completion/weave." + c.Command.Name)
	return inv.Print(string(text), err)
}

func (inv *invocation) complete(c *cli.Context) error {
	ctx, cancel := context.WithTimeout(c.Context, CompletionTimeout)
	defer cancel()
	var b strings.Builder
	for _, p := range inv.propose(ctx, c.App, c.Args().Slice()) {
		b.WriteString(strings.TrimSuffix(p.word+"\t"+p.meaning, "\t") + "\n")
	}
	return inv.Print(b.String(), nil)
}

// propose returns the candidates that start with the last of words. words excludes the program's name.
func (inv *invocation) propose(ctx context.Context, app *cli.App, words []string) []proposal {
	words, typed := split(words)
	prefix := ""
	if name, value, ok := strings.Cut(typed, "="); ok && strings.HasPrefix(typed, "-") { // zsh and fish pass --flag=value as one word
		words, prefix, typed = append(words, name), name+"=", value
	}
	var out []proposal
	for _, p := range inv.candidates(ctx, app, words, typed) {
		if p.word == completeFiles {
			return []proposal{p}
		}
		if strings.HasPrefix(p.word, typed) {
			out = append(out, proposal{prefix + p.word, p.meaning})
		}
	}
	return out
}

// split separates the word being typed from those before it. It drops "=", because bash splits --flag=value into three words.
func split(words []string) (before []string, typed string) {
	if len(words) == 0 {
		return nil, ""
	}
	last := len(words) - 1
	if typed = words[last]; typed == "=" {
		typed = ""
	}
	return slices.DeleteFunc(slices.Clone(words[:last]), func(w string) bool { return w == "=" }), typed
}

// candidates returns all words that may follow those in before.
func (inv *invocation) candidates(ctx context.Context, app *cli.App, before []string, typed string) []proposal {
	if len(before) == 0 || len(before) == 1 && before[0] == "help" {
		return commandProposals(app.VisibleCommands())
	}
	v, given, last := app.Command(before[0]), before[1:], before[len(before)-1]
	if v == nil || v.Hidden {
		return nil
	}
	if i := slices.IndexFunc(given, func(word string) bool { return v.Command(word) != nil }); i >= 0 {
		v, _ = subcommand(v, given[i:])
	}
	if strings.HasPrefix(last, "-") {
		if f := findFlag(v.VisibleFlags(), strings.TrimLeft(last, "-")); f != nil && takesValue(f) {
			name, _ := valueName(f.(cli.DocGenerationFlag).GetUsage())
			return append(inv.arguments(ctx, "<"+name+">"), choices(f)...)
		}
	}
	if strings.HasPrefix(typed, "-") {
		return flagProposals(v)
	}
	if len(v.Subcommands) == 0 {
		return inv.arguments(ctx, v.ArgsUsage)
	}
	return commandProposals(v.Subcommands)
}

func commandProposals(list []*cli.Command) []proposal {
	var out []proposal
	for _, v := range list {
		out = append(out, proposal{v.Name, v.Usage})
	}
	return out
}

func flagProposals(v *cli.Command) []proposal {
	var out []proposal
	for _, f := range v.VisibleFlags() {
		left, right := describe(f)
		word, _, _ := strings.Cut(left, " ")
		out = append(out, proposal{word, right})
	}
	return append(out, proposal{"--help", "explain this command"})
}

// safeWord matches words without special meaning to a shell. Other hosts choose their own names, and a name that contains a command must
// not end up in the user's command line.
var safeWord = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.@,-]*$`)

// arguments returns the known values for the placeholders in usage. It asks the daemon for peers, containers and clients.
func (inv *invocation) arguments(ctx context.Context, usage string) []proposal {
	var out []proposal
	for _, field := range strings.Fields(usage) {
		switch field = strings.Trim(field, "[]"); field { // without a daemon the lists are empty
		case "<file>", "<directory>":
			return []proposal{{word: completeFiles}}
		case "<peer-id>":
			report, _ := inv.Report(ctx)
			for _, p := range report.Router.Peers {
				out = append(out, proposal{p.NickName, p.Name})
			}
		case "<target>", "<end>":
			list, _ := client.Call(ctx, inv.Client(), api.ListContainers, api.ContainersRequest{Show: "names"})
			for _, c := range list.Containers {
				out = append(out, proposal{cmp.Or(c.Name, c.ID), strings.Join(append([]string{c.MAC.String()}, api.Texts(c.Addresses)...), " ")})
			}
		case "<client>":
			list, _ := client.Get(ctx, inv.Client(), api.ListClients)
			for _, c := range list {
				out = append(out, proposal{c.Name, string(c.State)})
			}
		default:
			if !strings.ContainsAny(field, "<>") {
				for word := range strings.SplitSeq(field, "|") {
					out = append(out, proposal{word: word})
				}
			}
		}
	}
	return slices.DeleteFunc(out, func(p proposal) bool { return !safeWord.MatchString(p.word) })
}

// flagChoices lists the values of the flags that take one of a few words, by the flag's name.
var flagChoices = map[string][]string{
	"cipher":            {config.CipherAES, config.CipherStdAES, config.CipherChaCha, config.CipherAuto},
	"fastdp-encryption": {config.EncryptIPsec, config.EncryptWireGuard, config.EncryptAuto},
	"log-level":         {"debug", "info", "warning", "error"},
	"runtime":           append(config.EngineChoices(), "none", "auto"),
	"sort":              {"rate", "rtt", "loss", "name"},
	"tap":               {"kernel", "water", "auto"},
	"view":              {"containers", "links", "hosts", "clients", "problems"},
}

// choices returns the values of a flag that flagChoices lists.
func choices(f cli.Flag) (out []proposal) {
	for _, word := range flagChoices[f.Names()[0]] {
		out = append(out, proposal{word: word})
	}
	return out
}
