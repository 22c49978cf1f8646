package cli

import (
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/testing/skip"
)

// plainConfig has one option of every kind. plainSettings is its parsed form.
const plainConfig = `# hosts
peer = host1
peer = host2:7000

port = 6793
trusted-subnets = 10.0.0.0/8, 192.168.0.0/16
no-fastdp
proxy = false
nickname = Büro
password = a b
`

var plainSettings = map[string][]string{
	"peer": {"host1", "host2:7000"}, "port": {"6793"}, "trusted-subnets": {"10.0.0.0/8, 192.168.0.0/16"}, "no-fastdp": {"true"},
	"proxy": {"false"}, "nickname": {"Büro"}, "password": {"a b"},
}

func settingsOf(t *testing.T, raw string) map[string][]string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "weave.conf")
	if err := os.WriteFile(path, []byte(raw), 0o600); err != nil {
		t.Fatal(err)
	}
	all, err := loadSettings(t.Context(), path, launchFlags())
	if err != nil {
		t.Fatalf("%v in\n%s", err, raw)
	}
	got := map[string][]string{}
	for _, one := range all {
		got[one.name] = append(got[one.name], one.value)
	}
	return got
}

// All accepted spellings of a configuration file give the same settings.
func TestConfigFileForms(t *testing.T) {
	lines := func(change func(name, value string) string) string {
		var b strings.Builder
		for line := range strings.Lines(plainConfig) {
			name, value, found := strings.Cut(strings.TrimSpace(line), " = ")
			if found {
				line = change(name, value) + "\n"
			}
			b.WriteString(line)
		}
		return b.String()
	}
	for form, text := range map[string]string{
		"plain":            plainConfig,
		"tight":            lines(func(n, v string) string { return n + "=" + v }),
		"blanks":           lines(func(n, v string) string { return n + " " + v }),
		"tabs":             lines(func(n, v string) string { return "\t" + n + "\t\t" + v + "\t" }),
		"colons":           lines(func(n, v string) string { return n + ": " + v }),
		"flags":            lines(func(n, v string) string { return "--" + n + "=" + v }),
		"upper case":       lines(func(n, v string) string { return strings.ToUpper(n) + " = " + v }),
		"underscores":      lines(func(n, v string) string { return strings.ReplaceAll(n, "-", "_") + " = " + v }),
		"long dashes":      lines(func(n, v string) string { return strings.ReplaceAll(n, "-", "–") + " = " + v }),
		"quotes":           lines(func(n, v string) string { return n + ` = "` + v + `"` }),
		"single quotes":    lines(func(n, v string) string { return n + " = '" + v + "'  # comment" }),
		"curly quotes":     lines(func(n, v string) string { return n + " = “" + v + "”" }),
		"no last line end": strings.TrimSuffix(plainConfig, "\n"),
		"Windows":          "\ufeff" + strings.ReplaceAll(plainConfig, "\n", "\r\n"),
		"UTF-16":           wide(plainConfig),
		"peers in a line":  strings.Replace(plainConfig, "peer = host1\npeer = host2:7000", "peer = host1, host2:7000", 1),
		"comments":         "; of another kind\n" + strings.ReplaceAll(plainConfig, "6793", "6793 # port") + "#",
		"semicolons":       strings.NewReplacer("6793", "6793 ; port", "Büro", "Büro\t; ours", "no-fastdp", "no-fastdp ; slow", "false", "'false' ; off").Replace(plainConfig),
		"spaced colons":    strings.NewReplacer("nickname =", "nickname :", "port =", "port :", "proxy = ", "proxy:").Replace(plainConfig),
		"invisible":        lines(func(n, v string) string { return "\u200b" + n + "\u00a0=\u00a0" + v }),
		"switches":         strings.NewReplacer("no-fastdp", "no-fastdp yes", "false", "Off").Replace(plainConfig),
	} {
		if got := settingsOf(t, text); !maps.EqualFunc(got, plainSettings, slices.Equal) {
			t.Errorf("%s: %q", form, got)
		}
	}
}

func TestConfigFileErrors(t *testing.T) {
	for text, want := range map[string]string{
		"\n\nprot = 1":                   "line 3: unknown option prot: did you mean port?",
		"passwort-file x":                "line 1: unknown option passwort-file: did you mean password-file?",
		"frobnicate = 1":                 "unknown option frobnicate: 'weave launch --help' lists them",
		"config = other":                 "cannot name another",
		"[weave]\nport = 1":              "line 1: there are no sections",
		"port = 1\nmtu = 900\nport = 2":  "line 3: port is already set in line 1",
		"iprange = \"\"\nipalloc-range=": "line 2: ipalloc-range has no value",
		"port＝1":                         "＝ is a full-width character",
		"port =":                         "port has no value",
		"no-fastdp = perhaps":            `invalid no-fastdp "perhaps", should be true or false`,
		"no-fastdp =":                    "invalid no-fastdp",
		"nickname = \"a":                 "has no end",
		"nickname = \"a\" b":             "follows the quoted value",
		"password = one #1":              "in quotes",
	} {
		if all, err := parseSettings(text, launchFlags()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, %v, want %q", text, all, err, want)
		}
	}
	for text, want := range map[string]string{
		`password = "one #1"`: "one #1", "password = o#e": "o#e", "ipalloc-range = ''": "",
		"password = a ; b": "a ; b", "password : a": ": a", "host ::1": "::1", "http-addr :80": ":80",
	} {
		all, err := parseSettings(text, launchFlags())
		if err != nil || len(all) != 1 || all[0].value != want {
			t.Errorf("%q: %+v, %v", text, all, err)
		}
	}
}

// wide encodes text in UTF-16, as Windows editors do.
func wide(text string) string {
	var out []byte
	for _, u := range utf16.Encode([]rune("\ufeff" + text)) {
		out = append(out, byte(u), byte(u>>8))
	}
	return string(out)
}

// Every option that refuses a value names the line that it is from.
func TestConfigFileErrorsHaveLines(t *testing.T) {
	skip.UnderRace(t)
	path := filepath.Join(t.TempDir(), "weave.conf")
	for _, row := range launchOptions() {
		if err := os.WriteFile(path, []byte("\n"+row.name()+" = ((:/ x"), 0o600); err != nil {
			t.Fatal(err)
		}
		inv := testInvocation(nil, io.Discard)
		err := runCommand(t, &cli.Command{Name: "launch", Flags: launchFlags(), Before: inv.readConfigFile, Action: func(c *cli.Context) error {
			if _, err := readOptions(c, launch.Dirs{State: t.TempDir()}); err != nil {
				return inv.file.locate(err)
			}
			return nil
		}}, "--config", path, map[bool]string{true: "--resume=false", false: "--port=7000"}[row.name() == "port"])
		if err != nil && !strings.Contains(err.Error(), "weave.conf line 2") {
			t.Errorf("%s: %v", row.name(), err)
		}
	}
}

// An error names the places of the options that have caused it, whatever its text mentions.
func TestLocate(t *testing.T) {
	file := settings{path: "f", used: []setting{
		{name: "mtu", value: "9", line: 1}, {name: "nickname", value: "a", line: 2}, {name: "peer", value: "a", line: 3}, {name: "peer", value: "b", line: 4},
	}}
	cause := errors.New(`--mtu "a"`)
	for want, err := range map[string]error{
		"":                              cause,
		"\n--nickname is from f line 2": config.CausedBy(config.CausedBy(cause, "nickname", "port"), "mtu"),
		"\n--peer is from f line 4":     &config.OptionError{Options: []string{"peer"}, Value: "b", Err: cause},
	} {
		if got := file.locate(err); got.Error() != cause.Error()+want || !errors.Is(got, cause) {
			t.Errorf("got %q, want the cause and %q", got, want)
		}
	}
}
