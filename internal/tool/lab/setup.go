package lab

import (
	"cmp"
	"fmt"
	"os"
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
	ports []Entry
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

var setupKeys = []string{"command", "ready", "timeout", "image", "env", "ports", "private"}

// setups reads a mapping from lists of nodes to their setups.
func (s section) setups() (list []setupEntry, err error) {
	for _, p := range s.value.pairs[:min(len(s.value.pairs), MaxNodes+1)] { // enough for Config to refuse them
		setup, err := section{s.document, p}.setup()
		if err != nil {
			return nil, err
		}
		setup.Entry = s.entry(p.key)
		list = append(list, setup)
	}
	return list, nil
}

func (s section) setup() (setup setupEntry, err error) {
	setup.Setup = Setup{Private: true, Timeout: defaultTimeout}
	if s.value == nil {
		return setup, nil
	}
	if s.value.pairs == nil {
		if slices.Contains(setupKeys, s.key.text) {
			return setup, unknownKey(s.key, nil)
		}
		return setup, s.invalid(s.value, "followed by indented keys such as command or image")
	}
	timed := false
	for _, p := range s.value.pairs {
		field := section{s.document, p}
		switch key, v := p.key, p.value; {
		case isExtension(key):
		case !slices.Contains(setupKeys, key.text):
			err = unknownKey(key, setupKeys)
		case v == nil:
			err = field.missing()
		case key.text == "command":
			setup.Command, err = field.command()
		case key.text == "ready":
			setup.Ready, err = field.assertion()
		case key.text == "env":
			setup.Env, err = field.env()
		case key.text == "ports":
			setup.ports, err = field.entries(`a list such as [6379, "8080:80"]`)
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
			setup.Private, err = field.boolean()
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

func (s section) boolean() (bool, error) {
	switch strings.ToLower(s.value.text) {
	case "true", "yes", "on", "y":
		return true, nil
	case "false", "no", "off", "n":
		return false, nil
	}
	return false, s.invalid(s.value, "true or false")
}

var (
	variableName = regexp.MustCompile(`^[A-Za-z_]\w*$`)
	reference    = regexp.MustCompile(`\$\{|\B\$[A-Z]`) // to a variable, and not the $ within a password
)

// env reads variables from a mapping or a list. As in a Compose file, a name alone takes its value from this process.
func (s section) env() (list []string, err error) {
	const should = `a value for each variable, such as {MODE: fast, EMPTY: ""} or [MODE=fast, "PEERS=a,b"]`
	if s.value.isScalar() {
		return nil, s.invalid(s.value, should)
	}
	inherit := func(name *value) error {
		text, isSet := os.LookupEnv(name.text)
		switch {
		case isSet:
			list = append(list, name.text+"="+text)
		case !variableName.MatchString(name.text), s.value.inBrackets() && name.text != strings.ToUpper(name.text): // the b of [PEERS=a,b]
			return s.invalid(name, should)
		default:
			s.warn(lineError{name.line, fmt.Sprintf("%s has no value here or in your environment, and stays unset", name.text)})
		}
		return nil
	}
	for _, item := range s.value.list {
		switch {
		case !item.isScalar():
			return nil, s.invalid(cmp.Or(item, s.value), should)
		case strings.Index(item.text, "=") > 0:
			list = append(list, item.text)
		default:
			err = cmp.Or(err, inherit(item))
		}
	}
	for _, p := range s.value.pairs {
		switch {
		case p.value == nil:
			err = cmp.Or(err, inherit(p.key))
		case !p.value.isScalar() || p.key.text == "" || strings.Contains(p.key.text, "="):
			return nil, s.invalid(p.key, should)
		default:
			list = append(list, p.key.text+"="+p.value.text)
		}
		if isKey(p.key.text + ":") {
			s.warn(lineError{p.key.line, s.swallowed(p.key.text) + fmt.Sprintf(", or write env as a list with %s=…", p.key.text)})
		}
	}
	for _, v := range list {
		if reference.MatchString(labVariable.ReplaceAllString(v, "")) {
			name, _, _ := strings.Cut(v, "=")
			s.warn(lineError{s.key.line, fmt.Sprintf("a variable stays unexpanded in %s: write the name alone to pass on your own value, or set it in a script", name)})
		}
	}
	return list, err
}
