package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"
)

// A container is a shell to which `weave run` has given an address and a name.
type container struct {
	name string
	in   io.Writer
	out  *bufio.Scanner
	stop func() // ends a pending read of out
}

// newContainer shows and starts a container that runs until the demo ends.
func newContainer(ctx context.Context, h *host, name string) (*container, error) {
	line := "weave run --name " + name + " -- sh"
	prompt(h, line)
	cmd := h.command(ctx, line)
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	cmd.Stderr = cmd.Stdout
	if err := h.Start(cmd); err != nil {
		return nil, err
	}
	return &container{name: name, in: in, out: bufio.NewScanner(out), stop: func() { out.Close() }}, nil
}

func (c *container) String() string { return c.name }

func (c *container) run(_ context.Context, line string) (result, error) {
	const end = "exit-code="
	timer := time.AfterFunc(limit, c.stop)
	defer timer.Stop()
	fmt.Fprintf(c.in, "%s; echo %s$?\n", line, end) // if the shell has ended, its output says why
	var output strings.Builder
	for c.out.Scan() {
		text, number, done := strings.Cut(c.out.Text(), end)
		output.WriteString(text)
		if done {
			code, err := strconv.Atoi(number)
			return result{output.String(), code}, err
		}
		output.WriteByte('\n')
	}
	return result{}, fmt.Errorf("the shell does not answer; it printed %q", output.String())
}
