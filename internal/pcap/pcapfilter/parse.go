package pcapfilter

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

const maxDepth = 32 // of parentheses, brackets and negations

var errTooDeep = errors.New("it is nested too deeply")

// split returns the words and operators of text. A colon is part of a word, except between brackets.
func split(text string) (tokens []string) {
	const operator = `&&|\|\||<<|>>|[<>=!]=|\S`
	outside := regexp.MustCompile(`^(?:\\?[\pL\pN_:][\pL\pN_:.@-]*|` + operator + `)`)
	inside := regexp.MustCompile(`^(?:\w+|` + operator + `)`)
	brackets := 0
	for text = strings.TrimSpace(text); text != ""; {
		token := outside.FindString(text)
		if brackets > 0 {
			token = inside.FindString(text)
		}
		brackets += strings.Count(token, "[") - strings.Count(token, "]")
		tokens, text = append(tokens, token), strings.TrimSpace(text[len(token):])
	}
	return tokens
}

type parser struct {
	tokens  []string // not read yet
	resolve Resolver
	last    qualifiers // of the latest value
	depth   int
}

func parse(text string, resolve Resolver) (condition, error) {
	p := &parser{tokens: split(text), resolve: resolve}
	if len(p.tokens) == 0 {
		return allOf{}, nil
	}
	c, err := p.expression()
	if err == nil && len(p.tokens) > 0 {
		err = p.expected(`"and" or "or"`)
	}
	return c, err
}

// peek returns the token after the next n, or "".
func (p *parser) peek(n int) string {
	if n >= len(p.tokens) {
		return ""
	}
	return p.tokens[n]
}

// accept reads and returns the next token if it is one of these. Otherwise it returns "".
func (p *parser) accept(tokens ...string) string {
	if !slices.Contains(tokens, p.peek(0)) {
		return ""
	}
	return p.next()
}

func (p *parser) next() string {
	token := p.peek(0)
	p.tokens = p.tokens[min(1, len(p.tokens)):]
	return token
}

func (p *parser) expect(token string) error {
	if p.accept(token) == "" {
		return p.expected(`"` + token + `"`)
	}
	return nil
}

func (p *parser) expected(what string) error {
	if len(p.tokens) == 0 {
		return fmt.Errorf("expected %s at the end", what)
	}
	return fmt.Errorf("expected %s, found %q", what, p.peek(0))
}

// expression reads terms that are joined by "and" and "or".
func (p *parser) expression() (condition, error) {
	left, err := p.term()
	for err == nil {
		op := p.accept("and", "&&", "or", "||")
		if op == "" {
			break
		}
		var right condition
		if right, err = p.term(); op == "and" || op == "&&" {
			left = allOf{left, right}
		} else {
			left = anyOf{left, right}
		}
	}
	return left, err
}

func (p *parser) term() (condition, error) {
	if p.depth++; p.depth > maxDepth {
		return nil, errTooDeep
	}
	defer func() { p.depth-- }()
	switch {
	case p.accept("not", "!") != "":
		c, err := p.term()
		return not{c}, err
	case p.atComparison():
		p.last = qualifiers{}
		return p.comparison()
	case p.accept("(") != "":
		before := p.last
		c, err := p.expression()
		if err != nil {
			return nil, err
		}
		p.last = before
		return c, p.expect(")")
	}
	return p.primitive()
}

// atComparison reports whether the next term is a comparison: it has a comparing operator or a bracket outside parentheses.
func (p *parser) atComparison() bool {
	depth := 0
	for _, token := range p.tokens {
		_, compares := comparisons[token]
		switch {
		case token == "(":
			depth++
		case token == ")" && depth > 0:
			depth--
		case depth > 0:
		case compares, token == "[":
			return true
		case slices.Contains([]string{")", "and", "&&", "or", "||"}, token):
			return false
		}
	}
	return false
}
