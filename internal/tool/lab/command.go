package lab

import (
	"regexp"
	"strings"
)

const shell = "/bin/sh"

// A Command is a script for the shell, or a program with its arguments.
type Command struct {
	Script string
	Args   []string
}

// IsZero reports whether there is no command.
func (c Command) IsZero() bool { return c.Script == "" && c.Args == nil }

// Line returns the program that runs the command, with its arguments.
func (c Command) Line() []string {
	if c.Script != "" {
		return append(c.shell(), c.Script)
	}
	return c.Args
}

// shebang matches a first line that names a shell, with the options before a final - or --.
var shebang = regexp.MustCompile(`^#! *(\S*(?:/|/env +(?:-S +)?)(?:[bd]?a|k|z)?sh\b.*?)(?: +--?)? *(?:\n|$)`)

// shell returns the words before the script in Line. The script's first line may name another shell.
func (c Command) shell() []string {
	if m := shebang.FindStringSubmatch(c.Script); m != nil {
		return append(strings.Fields(m[1]), "-ec")
	}
	return []string{shell, "-ec"}
}

// command reads a node's program. It only warns of a doubtful script, and accepts any list: a wrapper or an image's entry point may take
// scripts as arguments.
func (s section) command() (Command, error) {
	c, err := s.scriptOrList()
	if err == nil && c.Script != "" {
		if doubt := s.checkScript(); doubt != nil {
			s.warn(doubt)
		}
	}
	return c, err
}

// assertion reads a command whose exit code is a verdict. It refuses one that would skip a part of what its author wrote.
func (s section) assertion() (Command, error) {
	c, err := s.scriptOrList()
	switch {
	case err != nil:
		return c, err
	case c.Script == "":
		return c, s.checkList(c.Args)
	}
	parsed := s.script()
	parsed.warnOfNegations(parsed.tree.Stmts, true)
	return c, s.checkScript()
}

func (s section) scriptOrList() (c Command, err error) {
	const should = "a line for the shell, or a list of a program and its arguments; put a line in quotes if it has a colon and a space"
	if c.Script = s.value.text; strings.TrimSpace(c.Script) != "" {
		return c, nil
	}
	list, err := s.entries(should)
	if err == nil && len(list) == 0 {
		err = s.invalid(s.value, should)
	}
	for _, e := range list {
		c.Args = append(c.Args, e.Text)
	}
	return c, err
}
