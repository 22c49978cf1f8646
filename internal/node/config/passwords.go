package config

import (
	"slices"
	"strings"
	"unicode"
)

// SecretSource names the Kubernetes Secret in warnings.
const SecretSource = "the Secret"

// maxPasswordLines is the most lines that earlier releases accepted in a password file.
const maxPasswordLines = 8

// A Doubt is text that earlier releases took for a password, although all or part of it looks like a comment.
type Doubt struct {
	Text    string
	Comment bool   // it admits no host; otherwise it is one of the passwords
	Warning string // has the place and the remedy, but nothing of Text
}

// SiftPasswords returns the passwords among the non-blank lines of a file, which warnings call source. A line that begins with # or ; is a
// comment. If all lines do, they are the passwords, because a network may be running with them.
func SiftPasswords(source string, lines []string) (passwords []string, doubts []Doubt) {
	const change = ". If that is a mistake, change the password: 'weave password add' a new one on every host, then retire this one"
	onlyComments := !slices.ContainsFunc(lines, func(line string) bool { return !isComment(line) })
	for i, line := range lines {
		switch {
		case onlyComments:
			doubts = append(doubts, Doubt{Text: line, Warning: source + " has only what looks like a comment, so that is the password" + change})
		case isComment(line):
			if i < maxPasswordLines {
				doubts = append(doubts, Doubt{Text: line, Comment: true, Warning: source + " has a line that begins with # or ;. " +
					"It is no password here, but earlier releases admit hosts by it: remove the line on every host"})
			}
			continue
		case HasComment(line):
			doubts = append(doubts, Doubt{Text: line, Warning: source + " has a line that seems to end in a comment, which is part of the password" + change})
		}
		passwords = append(passwords, line)
	}
	return passwords, doubts
}

// words splits a line at white space and byte order marks.
func words(line string) []string {
	return strings.FieldsFunc(line, func(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' })
}

func beginsComment(word string) bool { return word[0] == '#' || word[0] == ';' }

func isComment(line string) bool { return slices.IndexFunc(words(line), beginsComment) == 0 }

// HasComment reports whether a word of a line begins with # or ;.
func HasComment(line string) bool { return slices.ContainsFunc(words(line), beginsComment) }
