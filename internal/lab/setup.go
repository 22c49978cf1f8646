package lab

import (
	"regexp"
	"slices"
	"strings"
	"time"
)

const defaultTimeout = time.Minute

// A setupEntry describes the nodes in a comma-separated list.
type setupEntry struct {
	Entry
	Setup
}

var labVariable = regexp.MustCompile(`\$WEAVE_LAB\w*|\$\{WEAVE_LAB\w*\}`)

// expanded returns the setup with a node's variables replaced wherever no shell does that.
func (s Setup) expanded(variables []string) Setup {
	replace := func(reference string) string {
		for _, v := range variables {
			if value, ok := strings.CutPrefix(v, strings.Trim(reference, "${}")+"="); ok {
				return value
			}
		}
		return reference
	}
	for _, list := range []*[]string{&s.Env, &s.Command.Args, &s.Ready.Args} {
		*list = slices.Clone(*list) // nodes share their entry
		for i, text := range *list {
			(*list)[i] = labVariable.ReplaceAllStringFunc(text, replace)
		}
	}
	return s
}

var setupKeys = []string{"command", "ready", "timeout", "image", "env", "private"}

// setups reads a mapping from lists of nodes to their setups.
func (s section) setups() (list []setupEntry, err error) {
	keys, err := s.value.keys()
	if err != nil {
		return nil, err
	}
	for _, key := range keys {
		setup, err := section{s.file, key, s.value.pairs[key]}.setup()
		if err != nil {
			return nil, err
		}
		list = append(list, setupEntry{s.entry(key), setup})
	}
	return list, nil
}

func (s section) setup() (setup Setup, err error) {
	setup = Setup{Private: true, Timeout: defaultTimeout}
	if s.value == nil {
		return setup, nil
	}
	if s.value.pairs == nil {
		return setup, s.invalid(s.value, "followed by indented keys such as command or image")
	}
	keys, err := s.value.keys()
	if err != nil {
		return setup, err
	}
	timed := false
	for _, key := range keys {
		field := section{s.file, key, s.value.pairs[key]}
		switch v := field.value; {
		case !slices.Contains(setupKeys, key.text):
			err = unknownKey(key, setupKeys)
		case v == nil:
			err = lineError{key.line, key.text + " has no value: add one, or remove the line"}
		case key.text == "command":
			setup.Command, err = field.command()
		case key.text == "ready":
			setup.Ready, err = field.command()
		case key.text == "env":
			setup.Env, err = field.env()
		case key.text == "timeout":
			timed = true
			if setup.Timeout, _ = ParseTime(v.text); setup.Timeout == 0 {
				err = field.invalid(v, "a time such as 90s")
			}
		case key.text == "image":
			if setup.Image = v.text; v.text == "" || strings.HasPrefix(v.text, "-") {
				err = field.invalid(v, "the name of an image")
			}
		case key.text == "private":
			if setup.Private = v.text == "true"; !setup.Private && v.text != "false" {
				err = field.invalid(v, "true or false")
			}
		}
		if err != nil {
			return setup, err
		}
	}
	switch {
	case setup.Image != "" && !setup.Private:
		err = lineError{s.key.line, "a node with an image has its own files: remove \"private: false\""}
	case !setup.Ready.IsZero() && !setup.hasProgram():
		err = lineError{s.key.line, "ready waits for the node's program: add a command or an image"}
	case timed && setup.Ready.IsZero():
		err = lineError{s.key.line, "timeout limits the wait for ready: add ready, or remove timeout"}
	}
	return setup, err
}

func (s section) command() (c Command, err error) {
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

func (s section) env() (list []string, err error) {
	const should = `a value for each variable, such as {MODE: fast, EMPTY: ""}`
	if s.value.pairs == nil {
		return nil, s.invalid(s.value, should)
	}
	keys, err := s.value.keys()
	for _, key := range keys {
		v := s.value.pairs[key]
		if !v.isScalar() || key.text == "" || strings.Contains(key.text, "=") {
			return nil, s.invalid(key, should)
		}
		list = append(list, key.text+"="+v.text)
	}
	return list, err
}
