package client

import (
	"encoding/json"
	"fmt"
	"strings"
)

// parseYAML reads the YAML that kubectl, kubeadm and their kin write: mappings and lists in blocks, values on one line. What else YAML has
// (anchors, values over several lines, flow collections with content) is an error.
func parseYAML(text string) (any, error) {
	p := &yamlLines{}
	for n, line := range strings.Split(text, "\n") {
		body := strings.TrimLeft(line, " ")
		rest := strings.TrimRight(body, " \t\r")
		if rest == "" || rest[0] == '#' || rest == "---" {
			continue
		}
		if rest[0] == '\t' {
			return nil, fmt.Errorf("line %d begins with a tab", n+1)
		}
		p.list = append(p.list, yamlLine{n + 1, len(line) - len(body), rest})
	}
	if len(p.list) == 0 {
		return nil, fmt.Errorf("it is empty")
	}
	v, err := p.block(p.list[0].indent)
	if err == nil && len(p.list) > 0 {
		err = fmt.Errorf("line %d is indented in a way that is not understood", p.list[0].number)
	}
	return v, err
}

type yamlLine struct {
	number, indent int
	text           string
}

// yamlLines are those not read yet.
type yamlLines struct{ list []yamlLine }

// block reads a list or a mapping whose lines have this indent.
func (p *yamlLines) block(indent int) (any, error) {
	if isItem(p.list[0].text) {
		return p.items(indent)
	}
	return p.mapping(indent)
}

func isItem(text string) bool { return text == "-" || strings.HasPrefix(text, "- ") }

func (p *yamlLines) items(indent int) (any, error) {
	out := []any{}
	for len(p.list) > 0 && p.list[0].indent == indent && isItem(p.list[0].text) {
		line := &p.list[0]
		rest := strings.TrimLeft(line.text[1:], " ")
		if rest == "" {
			number := line.number
			p.list = p.list[1:]
			if len(p.list) == 0 || p.list[0].indent <= indent {
				return nil, fmt.Errorf("line %d: an item without a value is not understood", number)
			}
		} else { // what is behind the dash is the first line of a block of its own
			line.indent, line.text = line.indent+len(line.text)-len(rest), rest
		}
		var v any
		var err error
		if _, _, pair := splitPair(p.list[0].text); pair || isItem(p.list[0].text) {
			v, err = p.block(p.list[0].indent)
		} else {
			v, err = scalar(p.list[0])
			p.list = p.list[1:]
		}
		if err != nil {
			return nil, err
		}
		out = append(out, v)
	}
	return out, nil
}

func (p *yamlLines) mapping(indent int) (any, error) {
	out := map[string]any{}
	for len(p.list) > 0 && p.list[0].indent == indent && !isItem(p.list[0].text) {
		line := p.list[0]
		key, rest, ok := splitPair(line.text)
		if !ok {
			return nil, fmt.Errorf("line %d: %q is no \"key: value\"", line.number, line.text)
		}
		p.list = p.list[1:]
		var v any
		var err error
		switch {
		case rest != "":
			v, err = scalar(yamlLine{line.number, indent, rest})
		case len(p.list) > 0 && (p.list[0].indent > indent || p.list[0].indent == indent && isItem(p.list[0].text)):
			v, err = p.block(p.list[0].indent)
		}
		if err != nil {
			return nil, err
		}
		out[key] = v
	}
	return out, nil
}

// splitPair cuts "key: value".
func splitPair(text string) (key, rest string, ok bool) {
	if text[0] == '"' || text[0] == '\'' {
		end := strings.IndexByte(text[1:], text[0])
		if end < 0 || !strings.HasPrefix(text[end+2:], ":") {
			return "", "", false
		}
		return text[1 : end+1], strings.TrimSpace(text[end+3:]), true
	}
	if rest, ok := strings.CutSuffix(text, ":"); ok && !strings.Contains(rest, ": ") {
		return rest, "", true
	}
	key, rest, ok = strings.Cut(text, ": ")
	return key, strings.TrimSpace(rest), ok
}

// scalar reads a value on one line. Numbers stay texts: no field that is read has one.
func scalar(line yamlLine) (any, error) {
	text := line.text
	switch text[0] {
	case '"':
		var s string
		if err := json.Unmarshal([]byte(text), &s); err != nil {
			return nil, fmt.Errorf("line %d: %s is no text in quotes", line.number, text)
		}
		return s, nil
	case '\'':
		if len(text) < 2 || !strings.HasSuffix(text, "'") {
			return nil, fmt.Errorf("line %d: the quote does not end", line.number)
		}
		return strings.ReplaceAll(text[1:len(text)-1], "''", "'"), nil
	case '|', '>', '&', '*', '!', '{', '[':
		switch text {
		case "{}":
			return map[string]any{}, nil
		case "[]":
			return []any{}, nil
		}
		return nil, fmt.Errorf("line %d: %q is more of YAML than is understood", line.number, text)
	}
	text, _, _ = strings.Cut(text, " #")
	switch text = strings.TrimSpace(text); text {
	case "true":
		return true, nil
	case "false":
		return false, nil
	case "null", "~":
		return nil, nil
	}
	return text, nil
}
