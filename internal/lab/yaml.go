package lab

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v2"

	"weave.example/weave/internal/spelling"
)

// A value is a YAML value with its line: a scalar, a list or a mapping. A nil *value is a missing one.
type value struct {
	line  int
	text  string // as written, so that a node may be named no
	list  []*value
	pairs map[*value]*value // pointers keep repeated keys apart
}

var lineNumber = regexp.MustCompile(`line (\d+): `)

// lineOf returns the line in an error of package yaml, or 0.
func lineOf(err error) (line int) {
	if m := lineNumber.FindStringSubmatch(fmt.Sprint(err)); m != nil {
		line, _ = strconv.Atoi(m[1])
	}
	return line
}

// UnmarshalYAML implements yaml.Unmarshaler.
func (v *value) UnmarshalYAML(decode func(any) error) error {
	v.line = lineOf(decode(new(chan bool))) // package yaml tells lines only in errors, and no value fits a channel
	var err error
	for _, into := range []any{&v.text, &v.list, &v.pairs} {
		err = decode(into)
		if _, wrongKind := errors.AsType[*yaml.TypeError](err); !wrongKind {
			break
		}
	}
	return err
}

func (v *value) isScalar() bool { return v != nil && v.list == nil && v.pairs == nil }

// keys returns the keys of a mapping in the order of the file. It fails if one is no word or stands twice.
func (v *value) keys() ([]*value, error) {
	keys := slices.Collect(maps.Keys(v.pairs))
	if slices.ContainsFunc(keys, func(key *value) bool { return !key.isScalar() }) {
		return nil, lineError{v.line, "a key is missing before a colon, or is no word"}
	}
	slices.SortFunc(keys, func(a, b *value) int { return cmp.Or(a.line-b.line, strings.Compare(a.text, b.text)) })
	lines := map[string]int{}
	for _, key := range keys {
		if first, twice := lines[key.text]; twice {
			return nil, lineError{key.line, fmt.Sprintf("%s stands in line %d already: join the two", key.text, first)}
		}
		lines[key.text] = key.line
	}
	return keys, nil
}

// A lineError is an error in a line of a file.
type lineError struct {
	line   int
	reason string
}

func (e lineError) Error() string { return fmt.Sprintf("line %d: %s", e.line, e.reason) }

// parseYAML parses a file with one document.
func parseYAML(text string) (*value, error) {
	var first *value
	for decoder := yaml.NewDecoder(strings.NewReader(text)); ; {
		var next *value
		switch err := decoder.Decode(&next); {
		case err == io.EOF:
			return first, nil
		case err != nil:
			return nil, syntaxError(text, err)
		case first != nil && next != nil:
			return nil, lineError{next.line, "a second document starts here, and a file describes one lab: remove the --- before it"}
		default:
			first = cmp.Or(first, next)
		}
	}
}

// syntaxError restates an error of package yaml, whose line may be off by one, with its likely cause.
func syntaxError(text string, err error) error {
	at := max(lineOf(err), 1)
	reason := lineNumber.ReplaceAllString(strings.TrimPrefix(err.Error(), "yaml: "), "")
	for _, n := range []int{at, at + 1, at - 1} {
		line := uncommented(text, n)
		if indent := line[:len(line)-len(strings.TrimLeft(line, " \t-"))]; strings.Contains(indent, "\t") {
			return lineError{n, "a tab indents this line, and YAML allows only spaces there: replace it"}
		}
		if spelling.Lookalike(line) != "" {
			return lineError{n, reason}
		}
	}
	return lineError{at, reason}
}

// uncommented returns line n of text without its comment, or "".
func uncommented(text string, n int) string {
	lines := strings.Split(text, "\n")
	if n < 1 || n > len(lines) {
		return ""
	}
	line, _, _ := strings.Cut(lines[n-1], "#")
	return line
}
