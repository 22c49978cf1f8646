package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/textfile"
)

const maxPasswordFile = 64 << 10 // bytes

// launchPasswords are those of launch's flags; without any, what the environment says.
func launchPasswords(c *cli.Context) ([]string, error) {
	var out []string
	for _, p := range c.StringSlice("password") {
		lines := passwordLines(p)
		switch {
		case len(lines) > 1:
			return nil, errors.New("a password must be one line")
		case len(lines) == 0:
			return nil, errors.New("--password is empty: is the variable set that it comes from? Without a password leave the flag out")
		}
		out = append(out, lines...)
	}
	if c.IsSet("password-file") {
		more, err := readPasswords(c, c.String("password-file"))
		if err != nil {
			return nil, err
		}
		out = append(out, more...)
	}
	if len(out) == 0 {
		out = passwordLines(os.Getenv("WEAVE_PASSWORD"))
	}
	return out, nil
}

// readPasswords reads one password a line, at least one, from a file or, for "-", from standard input.
func readPasswords(c *cli.Context, path string) ([]string, error) {
	raw, err := readInput(path, maxPasswordFile)
	if err != nil {
		return nil, fmt.Errorf("cannot read the password file: %w", err)
	}
	text, err := textfile.Decode(raw)
	if err != nil && strings.Contains(text, "\x00") {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if err != nil { // earlier releases took it so, and whole networks may have it so
		fmt.Fprintf(c.App.ErrWriter, "WARNING: %s: %v, or hosts where it is typed refuse this one\n", path, err)
	}
	if strings.HasPrefix(string(raw), textfile.Mark) { // which earlier releases took for a part of the first
		text = textfile.Mark + text
	}
	lines := passwordLines(text)
	if len(lines) == 0 {
		return nil, fmt.Errorf("%s holds no password", path)
	}
	return lines, nil
}

// passwordLines are the lines of a text that are not blank.
func passwordLines(text string) []string {
	var out []string
	for _, line := range strings.FieldsFunc(text, func(r rune) bool { return r == '\r' || r == '\n' }) {
		if strings.TrimSpace(strings.TrimPrefix(line, textfile.Mark)) != "" {
			out = append(out, line)
		}
	}
	return out
}

// readInput reads a file, or standard input for "-".
func readInput(path string, limit int64) ([]byte, error) {
	in := io.Reader(os.Stdin)
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		in = f
	}
	raw, err := io.ReadAll(io.LimitReader(in, limit+1))
	if err == nil && int64(len(raw)) > limit {
		err = fmt.Errorf("%s has more than %d bytes", path, limit)
	}
	return raw, err
}
