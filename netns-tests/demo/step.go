package main

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"time"

	"weave.example/weave/netns-tests/lab"
)

// limit is the timeout for a command or a condition, allowing for a busy machine.
const limit = 45 * time.Second

// A shell is a host or a container.
type shell interface {
	fmt.Stringer
	// run runs a command line. An exit code is not an error.
	run(ctx context.Context, line string) (result, error)
}

type result struct {
	output string // includes standard error
	code   int
}

// A step is a command line with its expected result.
type step struct {
	on   shell
	line string
	want string // a regular expression that the output must contain
	code int
}

// bootNotice matches what each host says for lack of systemd. These hosts never boot.
var bootNotice = regexp.MustCompile(`(?m)^weave will not start at boot: .*\n`)

func prompt(on shell, line string) { fmt.Printf("%s$ %s\n", on, line) }

// show runs the step once, and prints it with its output.
func (s step) show(ctx context.Context) (output string, err error) {
	prompt(s.on, s.line)
	r, err := s.on.run(ctx, s.line)
	fmt.Print(bootNotice.ReplaceAllString(r.output, ""))
	return r.output, s.wrap(cmp.Or(err, s.check(r)))
}

// await silently repeats the step until it has the expected result. It gives up at once if the command cannot be run.
func (s step) await(ctx context.Context) error {
	var fatal error
	err := lab.Eventually(limit, func() error {
		r, err := s.on.run(ctx, s.line)
		if err != nil {
			fatal = err
			return nil
		}
		return s.check(r)
	})
	return s.wrap(cmp.Or(fatal, err))
}

func (s step) check(r result) error {
	if r.code != s.code {
		return fmt.Errorf("exit code %d instead of %d, with the output %q", r.code, s.code, r.output)
	}
	if !regexp.MustCompile(s.want).MatchString(r.output) {
		return fmt.Errorf("the output %q lacks %#q", r.output, s.want)
	}
	return nil
}

func (s step) wrap(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("run '%s' on %s: %w", s.line, s.on, err)
}

// show shows steps until one fails.
func show(ctx context.Context, steps ...step) error {
	for _, s := range steps {
		if _, err := s.show(ctx); err != nil {
			return err
		}
	}
	return nil
}

// await awaits steps until one fails.
func await(ctx context.Context, steps ...step) error {
	for _, s := range steps {
		if err := s.await(ctx); err != nil {
			return err
		}
	}
	return nil
}
