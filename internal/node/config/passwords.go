package config

import (
	"fmt"
	"slices"
	"strings"

	"weave.example/weave/internal/util/textfile"
	"weave.example/weave/peer"
)

// SecretSource names the Kubernetes Secret in errors.
const SecretSource = "the Secret"

// MaxPasswordFile limits the bytes of a password file.
const MaxPasswordFile = 64 << 10

// A PasswordFileError says why the contents of a password file are refused. It reveals nothing of them.
type PasswordFileError string

func (e PasswordFileError) Error() string { return string(e) }

// ParsePasswords returns the passwords in the contents of a file, which errors call source. A line that begins with # or ; is a comment.
// Any other line that is not blank is a password, as a whole. A blank file has no passwords. A file with only comments is an error: its
// author may have meant one of them as the password.
func ParsePasswords(source string, raw []byte) ([]string, error) {
	const change = "change the network's password to one that a file can hold"
	text, err := textfile.Decode(raw)
	if err != nil {
		return nil, PasswordFileError(fmt.Sprintf("%s: %v. If a network runs with these very bytes, %s", source, err, change))
	}
	lines := PasswordLines(text)
	passwords := slices.DeleteFunc(slices.Clone(lines), isComment)
	if len(lines) > 0 && len(passwords) == 0 {
		return nil, PasswordFileError(fmt.Sprintf("%s holds no password, only lines that begin with # or ;, which are comments: add the password. "+
			"If such a line is the password, give it in WEAVE_PASSWORD instead, or %s", source, change))
	}
	return passwords, nil
}

// PasswordLines returns the lines of text that are not blank.
func PasswordLines(text string) []string {
	lines := strings.FieldsFunc(text, func(r rune) bool { return r == '\r' || r == '\n' })
	return slices.DeleteFunc(lines, func(line string) bool { return len(peer.Spellings(line)) == 0 })
}

// isComment reports whether the first visible character of a line is # or ;. The line must not be blank.
func isComment(line string) bool {
	first := peer.Spellings(line)[0][0]
	return first == '#' || first == ';'
}
