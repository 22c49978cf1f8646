package lab

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"weave.example/weave/runtime/sandbox"
)

// This file finds the mistakes in a command that YAML and the shell accept, and that can turn a failure into a pass.

// checkList returns an error if a list holds commands, and not a program with its arguments. Only this machine's files show the
// difference. It warns if both readings make sense, as for the lines "- make" and "- test".
func (s section) checkList(args []string) error {
	first, rest := args[0], args[1:]
	all := func(is func(string) bool) bool {
		return len(rest) > 0 && !slices.ContainsFunc(rest, func(arg string) bool { return !is(arg) })
	}
	problem := func(effect string) error {
		return lineError{s.value.line, fmt.Sprintf("a list is one program with its arguments, so %s: write a script after \"%s: |\", with one command on each line",
			effect, s.key.text)}
	}
	if first == "CMD" || first == "CMD-SHELL" {
		return lineError{s.value.line, first + " belongs to Compose: write only the command, as a line for the shell"}
	}
	if strings.ContainsAny(first, " \n") && sandbox.Find(first) != nil {
		return problem(fmt.Sprintf("%q is the name of a program", first))
	}
	if !all(isCommand) {
		return nil
	}
	doubt := problem(fmt.Sprintf("%q is only an argument of %s", rest[0], first))
	switch lines := !s.value.inBrackets(); {
	case slices.Contains([]string{"true", "false", ":"}, filepath.Base(first)), isScript(first) && (lines || all(isScript)):
		return doubt
	case lines:
		s.warn(doubt)
	}
	return nil
}

// shellWord matches the words that start a command without being programs.
var shellWord = regexp.MustCompile(`^([!:\[{]|cd|exit|exec|export|set|eval|trap|wait|read|if|for|while|until|case|weave|\(.*)$`)

// isCommand reports whether text starts as a command does.
func isCommand(text string) bool {
	word := firstWord(text)
	return shellWord.MatchString(word) || strings.HasSuffix(word, ".sh") || sandbox.Find(word) == nil
}

// isScript reports whether text is a command with arguments, or the path of a script.
func isScript(text string) bool {
	switch {
	case !isCommand(text):
		return false
	case firstWord(text) != text || strings.HasSuffix(text, ".sh"):
		return true
	}
	f, err := os.Open(text)
	if err != nil {
		return false
	}
	defer f.Close()
	var head [2]byte
	_, _ = io.ReadFull(f, head[:]) // a file that cannot be read is no script
	return string(head[:]) == "#!"
}

func firstWord(text string) string {
	for word := range strings.FieldsSeq(text) {
		return word
	}
	return ""
}

// beforeCommand matches the last word of a line that the shell lets a command follow.
var beforeCommand = regexp.MustCompile(`[;&|({]$|^(!|--|if|elif|then|else|while|until|do)$`)

// variable matches a word that uses or sets a variable. It can be an argument, or start a command.
var variable = regexp.MustCompile(`^(\$|\w+=)`)

// checkScript returns an error if YAML has cut a script short, or has joined two of its commands. After > the author has asked for joined
// lines, so that only causes a warning unless a comment swallows them.
func (s section) checkScript() error {
	v := s.value
	for _, quote := range []string{`"`, `'`} {
		if v.style == 0 && strings.Count(v.text, quote)%2 == 1 && strings.Count(v.comment, quote)%2 == 1 {
			return lineError{v.line, "YAML takes # for a comment, also within the shell's quotes: " + quoteAdvice}
		}
	}
	for _, j := range s.joints() {
		doubt := lineError{j.line, fmt.Sprintf("YAML joins this line to the one before, so %s does not start a new command: write \"%s: |\" before the script, "+
			"and \\ after a line that goes on", j.after, s.key.text)}
		switch {
		case j.inComment:
			return doubt
		case isKey(j.after):
			return lineError{j.line, s.swallowed(j.after)}
		case j.before == `\`:
			return lineError{j.line - 1, fmt.Sprintf("YAML joins these lines, so \\ escapes a space: write \"%s: |\" before the script", s.key.text)}
		case beforeCommand.MatchString(j.before):
		case isCommand(j.after) && v.style != yaml.FoldedStyle:
			return doubt
		case isCommand(j.after), variable.MatchString(j.after) && v.style != yaml.FoldedStyle:
			s.warn(doubt)
		}
	}
	return s.script().checkWords()
}

// isKey reports whether a word is a key of the file or of a node, with its colon.
func isKey(word string) bool {
	key, hasColon := strings.CutSuffix(word, ":")
	return hasColon && (slices.Contains(topologyKeys, key) || slices.Contains(setupKeys, key))
}

// swallowed explains that a key has become a part of the section's value.
func (s section) swallowed(key string) string {
	return fmt.Sprintf("%s is indented so far that it is a part of %s: indent it less", strings.TrimSuffix(key, ":"), s.key.text)
}

// A joint is a line break of the file that YAML has replaced by a space.
type joint struct {
	line          int    // after the break
	before, after string // the adjacent words
	inComment     bool   // the break ended a shell comment, which now swallows the next line
}

// joints returns the joints of a scalar. Package yaml does not report them, so it compares the scalar's words with the file's.
func (s section) joints() (found []joint) {
	if s.value.style == yaml.LiteralStyle {
		return nil
	}
	bare := func(word string) string { return cmp.Or(strings.Trim(word, `"'`), word) }
	adjacent, left := map[[2]string]bool{}, 0
	for line := range strings.Lines(s.value.text) {
		words := strings.Fields(line)
		left += len(words)
		for i := 1; i < len(words); i++ {
			adjacent[[2]string{bare(words[i-1]), bare(words[i])}] = true
		}
	}
	for n := s.value.line; n < len(s.lines) && left > 0; n++ {
		above, below := strings.Fields(s.lines[n-1]), strings.Fields(s.lines[n])
		if left -= len(below); len(above) == 0 || len(below) == 0 {
			continue
		}
		j := joint{line: n + 1, before: bare(above[len(above)-1]), after: bare(below[0])}
		if adjacent[[2]string{j.before, j.after}] {
			j.inComment = (above[0][0] == '#' || slices.Contains(above, "#")) && j.after[0] != '#'
			found = append(found, j)
		}
	}
	return found
}
