package main

import (
	"context"
	"flag"
	"os"
	"strings"
	"testing"

	"weave.example/weave/cmd/weave/cli"
	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/view/console"
)

var update = flag.Bool("update", false, "write the commands into docs/reference/commands.md")

// The commands in docs/reference/commands.md match the program's help.
func TestReferenceOfCommands(t *testing.T) {
	const page = "../../docs/reference/commands.md"
	for _, v := range []string{
		"DOCKER_HOST", "DOCKER_CERT_PATH", "WEAVE_HTTP_ADDR", "WEAVE_STATUS_ADDR", "WEAVE_NO_FASTDP", "WEAVE_OPEN", "WEAVE_PORT", "WEAVE_MTU",
	} {
		t.Setenv(v, "")
	}
	t.Setenv("HOME", "~") // defaults depend on all of these
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	intro, _, _ := strings.Cut(string(text), "\n## ")
	want := intro + referenceOfCommands()
	switch {
	case string(text) == want:
	case *update:
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	default:
		t.Errorf("%s does not say what the program says: go test ./cmd/weave -run Reference -update", page)
	}
}

func referenceOfCommands() string {
	var b strings.Builder
	for _, v := range cli.Commands() {
		if v.Hidden {
			continue
		}
		b.WriteString(section("##", v.Name))
		for _, sub := range v.Subcommands {
			b.WriteString(section("###", v.Name, sub.Name))
		}
	}
	return b.String()
}

// section returns the help of a command below a heading.
func section(level string, words ...string) string {
	var help strings.Builder
	cli.Main(context.Background(), launch.Host{Streams: console.Streams{Stdout: &help, Stderr: &help}}, append([]string{"help"}, words...))
	return "\n" + level + " " + strings.Join(words, " ") + "\n\n```\n" + strings.TrimSpace(help.String()) + "\n```\n"
}
