package filter

import (
	"fmt"
	"strings"
	"testing"
)

// Parse accepts what ParseNew refuses or warns of, because other hosts may have set it.
func TestParseNew(t *testing.T) {
	for line, want := range map[string]string{
		"group\u00a0web\tname web-* label city=Köln # “all” – of them": "[] <nil>",
		"group web name web–*":        `[] line 1: name "web–*" can match nothing; – is an en dash (U+2013): type -`,
		`group web name "web"`:        "can match nothing; a policy has no quotes",
		"group web client “phone”":    "can match nothing; a policy has no quotes",
		"group web name web;":         "can match nothing; a statement ends with its line",
		"group web name web\u200b":    "there is an invisible character",
		`group web label tier="data"`: "is matched character for character; a policy has no quotes] <nil>",
		"group web label colour=#fff": `[line 1: the value ends at "colour=", because # starts a comment`,
	} {
		text := line + "\ndefault deny"
		if _, warnings, err := ParseNew(text); !strings.Contains(fmt.Sprint(warnings, err), want) {
			t.Errorf("%s: %v %v, want %s", line, warnings, err, want)
		}
		if _, err := Parse(text); err != nil {
			t.Errorf("%s: %v", line, err)
		}
	}
}
