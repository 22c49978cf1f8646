package lab

import (
	"cmp"
	"fmt"
	"iter"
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
	_, _ = f.Read(head[:]) // a file that cannot be read is no script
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
		case j.before == `\`:
			return lineError{j.line - 1, fmt.Sprintf("YAML joins these lines, so \\ escapes a space: write \"%s: |\" before the script", s.key.text)}
		case beforeCommand.MatchString(j.before):
		case isCommand(j.after) && v.style != yaml.FoldedStyle:
			return doubt
		case isCommand(j.after), variable.MatchString(j.after) && v.style != yaml.FoldedStyle:
			s.warn(doubt)
		}
	}
	return nil
}

// A joint is a line break of the file that YAML has replaced by a space.
type joint struct {
	line          int    // after the break
	before, after string // the adjacent words
	inComment     bool   // a comment of the shell goes on into a line that is none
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

// negation matches a negated command, perhaps with another or a message after &&.
var negation = regexp.MustCompile(`^(?:(?:do|then|else) +)?(! (?:[^&]|>&|&& *(?:!|echo) )+)$`)

// warnOfNegations warns of each negated command whose result the script discards: sh -e does not stop for those.
func (s section) warnOfNegations() {
	var pending error // about the previous command
	for i, command := range commandsOf(s.value.text) {
		word := firstWord(command)
		if word == "fi" { // it passes the result on
			continue
		}
		if pending != nil && !slices.Contains([]string{"}", ")", "then", "do", "else"}, word) && !strings.Contains(command, "$?") {
			s.warn(pending)
		}
		pending = nil
		if m := negation.FindStringSubmatch(command); m != nil && !strings.Contains(command, "||") {
			line := s.value.line
			if s.value.style == yaml.LiteralStyle {
				line += i + 1
			}
			pending = lineError{line, fmt.Sprintf("the script goes on even if %q fails, because sh -e ignores a negated command: add \"|| exit 1\"", m[1])}
		}
	}
}

var hereDocument = regexp.MustCompile(`[^<]<<-? *['"]?([A-Za-z_]\w*)`)

// commandsOf yields the commands of a script, each with the index of its line. It knows no quotes, which is enough for a warning.
func commandsOf(script string) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		var parts []string // of a line that goes on
		var until string   // the end of a here-document
		for i, line := range strings.Split(script, "\n") {
			if line = strings.TrimSpace(line); until != "" {
				if line == until {
					until = ""
				}
				continue
			}
			part, goesOn := strings.CutSuffix(line, `\`)
			if parts = append(parts, part); goesOn {
				continue
			}
			for command := range strings.SplitSeq(strings.Join(parts, ""), ";") {
				if command = strings.TrimSpace(command); command == "" || command[0] == '#' {
					break
				}
				if m := hereDocument.FindStringSubmatch(command); m != nil {
					until = m[1]
				}
				if !yield(i+1-len(parts), command) {
					return
				}
			}
			parts = nil
		}
	}
}
