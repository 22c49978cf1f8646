package lab

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v4"

	"weave.example/weave/internal/util/spelling"
)

// A document may have maxExpanded bytes with its aliases written out. Each value counts valueSize beside its text.
const maxExpanded, valueSize = 16 << 20, 8

// A value is a scalar, a list or a mapping, with aliases and merges resolved. A nil *value is a missing one.
type value struct {
	line    int
	style   yaml.Style
	text    string // as written, so that a node may be named no
	comment string // at the end of the line
	list    []*value
	pairs   []pair // by line, and within a line by key. That order gives the nodes their addresses
}

type pair struct{ key, value *value }

func (v *value) isScalar() bool { return v != nil && v.list == nil && v.pairs == nil }

// inBrackets reports whether a list or mapping is written as in JSON.
func (v *value) inBrackets() bool { return v.style&yaml.FlowStyle != 0 }

// A lineError is an error in a line of a file.
type lineError struct {
	line   int
	reason string
}

func (e lineError) Error() string { return fmt.Sprintf("line %d: %s", e.line, e.reason) }

// A document is a YAML file that is being read.
type document struct {
	file     string
	lines    []string
	warnings []string
	size     int                 // of the values so far
	open     map[*yaml.Node]bool // the nodes around the current one
}

func newDocument(file, text string) *document {
	return &document{file: file, lines: strings.Split(text, "\n"), open: map[*yaml.Node]bool{}}
}

func (d *document) warn(err error) { d.warnings = append(d.warnings, d.file+": "+err.Error()) }

// parse returns the root of the document.
func (d *document) parse() (root *value, err error) {
	for decoder := yaml.NewDecoder(strings.NewReader(strings.Join(d.lines, "\n"))); ; {
		var node yaml.Node
		if err := decoder.Decode(&node); err == io.EOF {
			return root, nil
		} else if err != nil {
			return nil, d.syntaxError(err)
		}
		for _, content := range node.Content {
			next, err := d.resolve(content)
			if err != nil {
				return nil, err
			}
			if root != nil && next != nil {
				return nil, lineError{next.line, "a second document starts here, and a file describes one lab: remove the --- before it"}
			}
			root = cmp.Or(root, next)
		}
	}
}

// plainTags lists the tags that leave the text of a value as it is.
var plainTags = []string{"!!str", "!!int", "!!float", "!!bool", "!!timestamp", "!!seq", "!!map", "!!merge"}

const quoteAdvice = "put the whole value in quotes, or on its own lines after |"

// resolve returns the value of a node.
func (d *document) resolve(n *yaml.Node) (*value, error) {
	if n.Kind == yaml.AliasNode {
		if d.open[n.Alias] {
			return nil, lineError{n.Line, fmt.Sprintf("*%s stands within &%[1]s: move it out", n.Value)}
		}
		n = n.Alias
	}
	if d.size += valueSize + len(n.Value); d.size > maxExpanded {
		return nil, errExpanded(n.Line)
	}
	v := &value{line: n.Line, style: n.Style &^ yaml.TaggedStyle, text: n.Value, comment: n.LineComment}
	switch {
	case n.Tag == "!" && n.Kind == yaml.ScalarNode && v.style == 0: // the shell's negation
		v.text = strings.TrimSuffix("! "+v.text, " ")
	case n.Tag == "!!null" && n.Kind == yaml.ScalarNode:
		return nil, nil
	case !slices.Contains(plainTags, n.Tag):
		return nil, lineError{n.Line, fmt.Sprintf("YAML takes %s for a tag here: %s", n.Tag, quoteAdvice)}
	}
	if n.Kind == yaml.ScalarNode {
		return v, nil
	}
	d.open[n] = true
	defer delete(d.open, n)
	items := make([]*value, len(n.Content))
	var err error
	for i, item := range n.Content {
		if items[i], err = d.resolve(item); err != nil {
			return nil, err
		}
	}
	if n.Kind == yaml.SequenceNode {
		v.list = items
	} else {
		v.pairs, err = d.pairUp(n.Line, items)
	}
	return v, err
}

func errExpanded(line int) error {
	return lineError{line, fmt.Sprintf("aliases expand the file to more than %d MB: use fewer", maxExpanded>>20)}
}

// pairUp returns the pairs of a mapping from its alternating keys and values. Its own keys take precedence over those that << merges.
func (d *document) pairUp(line int, items []*value) ([]pair, error) {
	pairs, lines := []pair{}, map[string]int{}
	var merged []*value
	for item := range slices.Chunk(items, 2) {
		switch key, v := item[0], item[1]; {
		case !key.isScalar():
			return nil, lineError{line, "a key is missing before a colon, or is no word"}
		case key.text == "<<" && v != nil && v.list != nil:
			merged = append(merged, v.list...)
		case key.text == "<<":
			merged = append(merged, v)
		case lines[key.text] != 0:
			return nil, lineError{key.line, fmt.Sprintf("%s stands in line %d already: join the two", key.text, lines[key.text])}
		default:
			pairs, lines[key.text] = append(pairs, pair{key, v}), key.line
		}
	}
	for _, other := range merged {
		if other == nil || other.pairs == nil {
			return nil, lineError{line, "<< should be followed by keys with values, as in <<: *defaults"}
		}
		if d.size += valueSize * len(other.pairs); d.size > maxExpanded {
			return nil, errExpanded(line)
		}
		for _, p := range other.pairs {
			if lines[p.key.text] == 0 {
				pairs, lines[p.key.text] = append(pairs, p), p.key.line
			}
		}
	}
	slices.SortFunc(pairs, func(a, b pair) int { return cmp.Or(a.key.line-b.key.line, strings.Compare(a.key.text, b.key.text)) })
	return pairs, nil
}

// syntaxError restates an error of package yaml with its likely cause.
func (d *document) syntaxError(err error) error {
	e, ok := errors.AsType[*yaml.LoadError](err)
	if !ok {
		return lineError{1, err.Error()}
	}
	at, reason := e.Mark.Line, e.Message
	switch {
	case e.Stage == yaml.ReaderStage: // it counts no lines
		at = 1 + slices.IndexFunc(d.lines, func(line string) bool {
			return strings.ContainsFunc(line, func(r rune) bool { return r != '\t' && unicode.IsControl(r) })
		})
	case e.ContextMark.Line > 0 && !strings.Contains(e.ContextMsg, "block"): // an open quote or bracket, or a key without its colon
		at = e.ContextMark.Line
	}
	for _, n := range []int{at, e.Mark.Line} {
		line := d.uncommented(n)
		if indent := line[:len(line)-len(strings.TrimLeft(line, " \t-"))]; strings.Contains(indent, "\t") {
			return lineError{n, "a tab indents this line, and YAML allows only spaces there: replace it"}
		}
		if spelling.Lookalike(line) != "" {
			return lineError{n, reason}
		}
	}
	return lineError{max(at, 1), reason + "\nCheck the indentation. If a script has characters of YAML, " + quoteAdvice}
}

// uncommented returns line n without its comment, or "".
func (d *document) uncommented(n int) string {
	if n < 1 || n > len(d.lines) {
		return ""
	}
	line, _, _ := strings.Cut(d.lines[n-1], "#")
	return line
}
