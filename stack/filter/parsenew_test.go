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
		"group web name web–*":             `[] line 1: name "web–*" can match nothing; – is an en dash (U+2013): type -`,
		`group web name "web"`:             "can match nothing; a policy has no quotes",
		"group web client “phone”":         "can match nothing; a policy has no quotes",
		"group web name web;":              "can match nothing; a statement ends with its line",
		"group web name web\u200b":         "there is an invisible character",
		`group web label tier="data"`:      "is matched character for character; a policy has no quotes] <nil>",
		"deny * -> * 22":                   "[line 1: 22 is the number of an IP protocol here, not a port; did you mean 'deny * -> * tcp 22'?] <nil>",
		"allow * -> * udp,tcp,80,81 # web": "did you mean 'allow * -> * udp,tcp 80,81'?] <nil>",
		"allow * -> * tcp,47,50,58,112":    "[] <nil>",
		"group web label colour=#fff":      `[line 1: the value ends at "colour=", because # starts a comment`,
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

func TestPortsInThePlaceOfProtocols(t *testing.T) {
	for protocols, want := range map[string]string{"5432": "tcp 5432", "udp/53": "udp 53", "tcp,8000-8010": "tcp 8000-8010", "tcp:80": "tcp 80", "22 tcp": "tcp 22", "5353 udp": "udp 5353"} {
		if _, err := Parse("deny * -> * " + protocols + "\ndefault allow"); !strings.HasSuffix(fmt.Sprint(err), "did you mean 'deny * -> * "+want+"'?") {
			t.Errorf("%s: %v", protocols, err)
		}
	}
}
