package resolvconf

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// cases have the servers, the search list and ndots of a text.
var cases = []struct{ name, text, want string }{
	{"empty", "", "{[] [] 1}"},
	{"typical", "search a b\nnameserver 192.0.2.1\nnameserver 2001:db8::1\noptions edns0 ndots:5\n", "{[192.0.2.1 2001:db8::1] [a b] 5}"},
	{"no final newline", "nameserver 192.0.2.1", "{[192.0.2.1] [] 1}"},
	{"comments", "#nameserver 192.0.2.1\n; nameserver 192.0.2.2\n# search a\n", "{[] [] 1}"},
	{"words after a server", "nameserver 192.0.2.1 192.0.2.2 # two\n", "{[192.0.2.1] [] 1}"},
	{"no comment within a line", "nameserver 192.0.2.1#one\nsearch a # b\n", "{[] [a # b] 1}"},
	{"tabs and indentation", "\tnameserver\t192.0.2.1\n  search\ta \t b \n", "{[192.0.2.1] [a b] 1}"},
	{"from Windows", "nameserver 192.0.2.1\r\n# B\xfcro\r\nsearch a\r\n", "{[192.0.2.1] [a] 1}"},
	{"zone", "nameserver fe80::1%eth0\n", "{[fe80::1%eth0] [] 1}"},
	{"ports", "nameserver 192.0.2.1:53\nnameserver [::1]:53\n", "{[] [] 1}"},
	{"invalid servers", "nameserver\nnameserver ns.example\nNameserver 192.0.2.1\nnameservers 192.0.2.2\n", "{[] [] 1}"},
	{"many servers", "nameserver ::1\nnameserver ::1\nnameserver ::2\nnameserver ::3\n", "{[::1 ::1 ::2 ::3] [] 1}"},
	{"search after domain", "domain a\nsearch b c.\n", "{[] [b c.] 1}"},
	{"domain after search", "search a b\ndomain c d\n", "{[] [c] 1}"},
	{"search without a value", "search a\nsearch\ndomain \n", "{[] [a] 1}"},
	{"the root", "search .\n", "{[] [.] 1}"},
	{"the last ndots", "options ndots:2 ndots:3\noptions rotate\n", "{[] [] 3}"},
	{"large ndots", "options ndots:16\n", "{[] [] 15}"},
	{"negative ndots", "options ndots:-1\n", "{[] [] 0}"},
	{"invalid ndots", "options ndots:many\n", "{[] [] 0}"},
}

func TestParse(t *testing.T) {
	for _, c := range cases {
		if got := fmt.Sprint(Parse(c.text)); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

func TestServersOrDefault(t *testing.T) {
	for text, want := range map[string]string{"nameserver bad": "[127.0.0.1]", "nameserver ::1": "[::1]"} {
		if got := fmt.Sprint(Parse(text).ServersOrDefault()); got != want {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

func TestLines(t *testing.T) {
	got := slices.Collect(Lines("# mine\n \nnameserver  bad one\r\ndomain a b\nsortlist 10.0.0.0\noptions rotate"))
	want := []Line{
		{Other, nil, "# mine\n"},
		{Server, []string{"bad"}, "nameserver  bad one\r\n"},
		{Search, []string{"a"}, "domain a b\n"},
		{Other, nil, "sortlist 10.0.0.0\n"},
		{Options, []string{"rotate"}, "options rotate\n"},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %#v, want %#v", got, want)
	}
}

// A file keeps its settings when it is written again from its lines, or from the settings themselves.
func FuzzParse(f *testing.F) {
	for _, c := range cases {
		f.Add(c.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		want := Parse(text)
		if want.Ndots < 0 || want.Ndots > maxNdots || slices.Contains(want.Search, "") {
			t.Fatalf("invalid settings %+v", want)
		}
		lines := ""
		for line := range Lines(text) {
			lines += line.Text
		}
		settings := fmt.Sprintf("search %s\noptions ndots:%d\n", strings.Join(want.Search, " "), want.Ndots)
		for _, a := range want.Servers {
			settings += fmt.Sprintln("nameserver", a)
		}
		for _, again := range []string{lines, settings} {
			if got := Parse(again); !reflect.DeepEqual(got, want) {
				t.Errorf("%q: got %+v, want %+v", again, got, want)
			}
		}
	})
}
