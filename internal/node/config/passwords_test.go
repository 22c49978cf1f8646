package config

import (
	"errors"
	"strings"
	"testing"
)

func TestParsePasswords(t *testing.T) {
	for file, want := range map[string]string{
		"":                                      "",
		"\ufeff \r\n":                           "",
		"one\nt#o\nth;ee":                       "one|t#o|th;ee",
		"# office\none\n":                       "one",
		"\ufeffone\r\n":                         "one",
		"\xff\xfeo\x00n\x00e\x00\r\x00\n\x00":   "one",
		"\ufeff#office\r\none\n\t; office\ntwo": "one|two",
		"one\n\ufeff# office\ntwo":              "one|two", // two files, joined by cat
		"one # office\ntwo\t;office":            "one # office|two\t;office",
	} {
		passwords, err := ParsePasswords("file", []byte(file))
		if got := strings.Join(passwords, "|"); got != want || err != nil {
			t.Errorf("%q: %q, %v; want %q", file, got, err, want)
		}
	}
}

// A refusal names the file and the cause, and nothing of the contents.
func TestParsePasswordsRefuses(t *testing.T) {
	for file, want := range map[string]string{
		"#office\n":             "only lines that begin with #",
		"; office\n\n#office":   "only lines that begin with #",
		"one\noffice B\xfcro\n": "line 2 is not in UTF-8",
		"o\x00n\x00e\x00":       "NUL bytes",
	} {
		passwords, err := ParsePasswords("/etc/secret", []byte(file))
		fault, _ := errors.AsType[PasswordFileError](err)
		text := string(fault)
		if passwords != nil || !strings.HasPrefix(text, "/etc/secret") || !strings.Contains(text, want) || strings.Contains(text, "office") {
			t.Errorf("%q: %q, %v; want %q", file, passwords, err, want)
		}
	}
}
