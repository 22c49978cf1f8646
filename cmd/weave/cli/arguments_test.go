package cli

import (
	"flag"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/view/console"
)

// testInvocation returns an invocation that writes to the given streams.
func testInvocation(stdout, stderr io.Writer) *invocation {
	return &invocation{Host: launch.Host{Streams: console.Streams{Stdout: stdout, Stderr: stderr}}}
}

// runCommand runs one command as the program would.
func runCommand(t *testing.T, v *cli.Command, args ...string) error {
	line, err := normalize(v, args)
	if err != nil {
		return err
	}
	return newApp([]*cli.Command{v}, io.Discard).RunContext(t.Context(), line)
}

func TestSortArgs(t *testing.T) {
	v := &cli.Command{Name: "v", Flags: []cli.Flag{&cli.BoolFlag{Name: "b"}, &cli.StringFlag{Name: "s", Aliases: []string{"alias"}}}}
	for _, c := range []struct{ in, flags, rest string }{
		{"x --s v y -b z", "--s v -b", "x y z"},
		{"x --s=v y", "--s=v", "x y"},
		{"--b=false x", "--b=false", "x"},
		{"x -s --b", "-s --b", "x"},
		{"x -alias v", "-s v", "x"},
		{"x -- --s v", "", "x --s v"},
		{"- x", "", "- x"},
	} {
		flags, rest, err := sortArgs(v, strings.Fields(c.in))
		if err != nil || strings.Join(flags, " ") != c.flags || strings.Join(rest, " ") != c.rest {
			t.Errorf("%q: %q, %q, %v", c.in, flags, rest, err)
		}
	}
	for _, c := range []struct{ in, reason string }{
		{"x -s", "weave v: a value is missing: -s <>"},
		{"x --unknown=1 y", "weave v: unknown option --unknown\n"},
		{"--alas v", "Did you mean --alias?"},
		{"x --help", flag.ErrHelp.Error()},
	} {
		if _, _, err := sortArgs(v, strings.Fields(c.in)); err == nil || !strings.Contains(err.Error(), c.reason) {
			t.Errorf("%q: %v, want %q", c.in, err, c.reason)
		}
	}
}

func TestFlagValues(t *testing.T) {
	t.Setenv("CLI_PORT", "7")
	run := func(args string) (got string) {
		v := &cli.Command{
			Name: "do",
			Flags: []cli.Flag{
				timeOption(cli.DurationFlag{Name: "wait", Value: time.Minute}), &cli.BoolFlag{Name: "on"},
				&cli.StringSliceFlag{Name: "list", Value: cli.NewStringSlice("a")}, &cli.StringSliceFlag{Name: "keep", KeepSpace: true},
				&cli.IntFlag{Name: "port", Aliases: []string{"p"}, EnvVars: []string{"CLI_PORT"}},
			},
			Action: func(c *cli.Context) error {
				set := slices.DeleteFunc([]string{"keep", "list", "on", "port", "wait"}, func(name string) bool { return !c.IsSet(name) })
				got = fmt.Sprintf("%v %t %d %q %q %s", c.Duration("wait"), c.Bool("on"), c.Int("port"), c.StringSlice("list"), c.StringSlice("keep"), set)
				return nil
			},
		}
		if err := runCommand(t, v, strings.FieldsFunc(args, func(r rune) bool { return r == ';' })...); err != nil {
			got, _, _ = strings.Cut(err.Error(), "\n")
		}
		return got
	}
	for args, want := range map[string]string{
		"":                                 `1m0s false 7 ["a"] [] [port]`,
		"-p=9;--on;--wait;2s":              `2s true 9 ["a"] [] [on port wait]`,
		"-p=9;--port=0x10;--on=false":      `1m0s false 16 ["a"] [] [on port]`,
		"--list= b ;--list=c,d;--keep= x ": `1m0s false 7 ["b" "c,d"] [" x "] [keep list port]`,
		"--wait=1d12h":                     `36h0m0s false 7 ["a"] [] [port wait]`,
		"--wait=a -on: b":                  `weave do: invalid value "a -on: b" for flag -wait: should be a time such as 30s, 2h or 7d`,
		"--port=x":                         `weave do: invalid value "x" for flag -port: should be a whole number`,
		"--port=99999999999999999999":      `weave do: invalid value "99999999999999999999" for flag -port: should be a whole number`,
		"--on=maybe":                       `weave do: invalid boolean value "maybe" for -on: should be true or false`,
		"--wait=soon":                      `weave do: invalid value "soon" for flag -wait: should be a time such as 30s, 2h or 7d`,
		"---on":                            `weave do: bad flag syntax: ---on`,
	} {
		if got := run(args); got != want {
			t.Errorf("%q: %s, want %s", args, got, want)
		}
	}
	t.Setenv("CLI_PORT", "x")
	if got, want := run(""), `weave do: invalid value "x" of the variable CLI_PORT for flag -port: should be a whole number`; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

// Package cli must not take a name for a request for help, nor end the process when a program that a command ran has failed.
func TestCommandKeepsControl(t *testing.T) {
	failure := exec.Command("sh", "-c", "exit 9").Run()
	var got []string
	v := &cli.Command{
		Name: "do", ArgsUsage: "<name> ...", Flags: []cli.Flag{&cli.StringFlag{Name: "h"}},
		Action: func(c *cli.Context) error {
			got = append(c.Args().Slice(), c.String("h"))
			return failure
		},
	}
	if err := runCommand(t, v, "help", "h", "-h", "true"); err == nil || err != failure || !slices.Equal(got, []string{"help", "h", "true"}) {
		t.Errorf("%q, %v", got, err)
	}
}

// The value of a switch after a space is a peer, because scripts may launch with it.
func TestValueOfSwitchIsAccepted(t *testing.T) {
	if err := checkPeers([]string{"192.0.2.1", "false"}, false); err != nil {
		t.Error(err)
	}
}
