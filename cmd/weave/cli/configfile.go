package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/util/spelling"
)

const maxConfigFile = 1 << 20 // bytes

const configFlag = "config"

// peerFlag is the option that names peers in a configuration file. On the command line they are positional arguments.
const peerFlag = "peer"

// A setting is one option from a configuration file, the environment or the last launch.
type setting struct {
	name, value string
	line        int
	literal     bool   // it is in single quotes, within which no reader expects a variable to be replaced
	variable    string // the variable that it is from, or ""
	saved, weak bool   // it is from the last launch; see SavedOption
}

// settings records which options launch took from elsewhere than its command line.
type settings struct {
	path     string
	recalled bool // --resume supplied the path, so the stored peers and passwords replace the file's
	used     []setting

	implied bool     // path is the unit's file, which may be missing
	chosen  []string // the choices that a command line has made in place of that file
	peers   []string // that file's, if the launch also resumes

	last      *launch.Saved // the launch that this one repeats, or nil
	inherited bool          // a service has the options of that launch
	continued bool          // the daemon also has its peers and passwords, as after a crash
}

// has reports whether an option came from the file.
func (s settings) has(name string) bool {
	return slices.ContainsFunc(s.used, func(one setting) bool { return one.name == name && one.variable == "" && !one.saved })
}

// place says where a setting is from.
func (s settings) place(one setting) string {
	switch {
	case one.variable != "":
		return "the variable " + one.variable
	case one.saved:
		return "the last launch"
	}
	return fmt.Sprintf("%s line %d", s.path, one.line)
}

// locate adds to a config.OptionError the place of each setting that has caused it. It returns other errors as they are.
func (s settings) locate(err error) error {
	cause, ok := errors.AsType[*config.OptionError](err)
	if !ok {
		return err
	}
	var at, values []string
	for _, one := range s.used {
		if slices.Contains(cause.Options, one.name) && (cause.Value == "" || cause.Value == one.value) {
			at, values = append(at, dashed(one.name)+" is from "+s.place(one)), append(values, one.value)
		}
	}
	if len(at) == 0 {
		return err
	}
	places := strings.Join(slices.Compact(at), "\n")
	return fmt.Errorf("%w%s", err, strings.TrimPrefix(spelling.Explain(err.Error()+"\n"+places, strings.Join(values, " ")), err.Error()))
}

// given reports whether the command line or the environment sets the option.
func (row option) given(c *cli.Context) bool {
	switch name := row.name(); {
	case c.IsSet(name), name == peerFlag && c.NArg() > 0:
		return true
	case name == "docker-api": // DOCKER_HOST does not count if it names weave's own proxy
		host := os.Getenv(envDockerHost)
		return host != "" && !namesProxy(host)
	}
	return row.env != "" && os.Getenv(row.env) != ""
}

// overridden returns the names of the options that the configuration file must not set, because they or an alternative were given.
func overridden(c *cli.Context) map[string]bool {
	rows, names := launchOptions(), map[string]bool{}
	for _, f := range c.Command.Flags { // includes the flags that only `weave kube` has
		names[f.Names()[0]] = c.IsSet(f.Names()[0])
	}
	for _, row := range rows {
		if !row.given(c) {
			continue
		}
		for _, other := range rows {
			if other.flag == row.flag || row.choice != "" && other.choice == row.choice {
				names[other.name()] = true
			}
		}
	}
	return names
}

// readConfigFile applies the file that --config names, or the unit's. The command line and the environment take precedence.
func (inv *invocation) readConfigFile(c *cli.Context) error {
	f := &inv.file
	path := cmp.Or(c.String(configFlag), f.path)
	if path == "" && (!c.IsSet(configFlag) || c.Bool("resume") || f.inherited) {
		return nil
	}
	all, err := loadSettings(c.Context, path, c.Command.Flags)
	if errors.Is(err, fs.ErrNotExist) && c.String(configFlag) == "" && f.implied {
		return nil
	}
	if err != nil {
		return err
	}
	f.path = path
	skip := overridden(c)
	for _, row := range launchOptions() {
		switch name := row.name(); {
		case row.choice == "":
		case f.implied:
			skip[name] = slices.Contains(f.chosen, row.choice)
		case f.recalled:
			skip[name] = true
		}
	}
	for _, one := range all {
		switch {
		case skip[one.name]:
			inv.warnOverridden(c, one)
			continue
		case one.name == peerFlag && c.Bool("resume"):
			f.peers, f.used = append(f.peers, one.value), append(f.used, one)
			continue
		}
		if err := c.Set(one.name, one.value); err != nil {
			reason := fmt.Sprintf("%s: invalid %s %q: %s", inv.file.place(one), one.name, one.value, valueHint(findFlag(c.Command.Flags, one.name)))
			return errors.New(spelling.Explain(reason, one.value))
		}
		inv.file.used = append(inv.file.used, one)
	}
	if info, err := os.Stat(path); err == nil && info.Mode()&0o044 != 0 && (inv.file.has("password") || inv.file.has("join")) {
		inv.Warn("other users of this machine can read the password in %s: chmod 600 %[1]s", path)
	}
	return nil
}

// warnOverridden warns of a setting of the unit's file that has no effect, unless the launch has the same value.
func (inv *invocation) warnOverridden(c *cli.Context, one setting) {
	if inv.file.implied && !slices.Contains(flagValues(c, findFlag(c.Command.Flags, one.name)), one.value) {
		inv.Warn("%s: the options of 'weave launch' override %s; a new launch without them uses the file", inv.file.place(one), one.name)
	}
}

// sayFile says what a launch takes from the unit's file, which its command line does not name.
func (inv *invocation) sayFile() {
	var taken []string
	for _, one := range inv.file.used {
		switch {
		case one.line == 0:
		case one.name == "password" || one.name == "join":
			taken = append(taken, one.name)
		default:
			taken = append(taken, one.name+"="+one.value)
		}
	}
	if inv.file.implied && len(taken) > 0 {
		inv.Say("From " + inv.file.path + ": " + strings.Join(taken, " "))
	}
}

// loadSettings reads and parses a configuration file in any encoding that package textfile accepts.
func loadSettings(ctx context.Context, path string, flags []cli.Flag) ([]setting, error) {
	text, err := readText(ctx, path, maxConfigFile)
	if err != nil {
		return nil, fmt.Errorf("cannot read the configuration file: %w", err)
	}
	all, err := parseSettings(text, flags)
	if err != nil {
		return nil, fmt.Errorf("%s %w", path, err)
	}
	return all, nil
}

// parseSettings parses a configuration file. Each line has a name and a value, separated by "=", ":" or white space.
func parseSettings(text string, flags []cli.Flag) ([]setting, error) {
	var all []setting
	n := 0
	for line := range strings.Lines(text) {
		n++
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' || line[0] == ';' {
			continue
		}
		some, err := parseSetting(line, flags)
		if err != nil {
			return nil, fmt.Errorf("line %d: %s", n, spelling.Explain(err.Error(), line))
		}
		for _, one := range some {
			one.line = n
			_, repeats := findFlag(flags, one.name).(*cli.StringSliceFlag)
			if i := slices.IndexFunc(all, func(s setting) bool { return s.name == one.name }); i >= 0 && !repeats {
				return nil, fmt.Errorf("line %d: %s is already set in line %d, and takes one value", n, one.name, all[i].line)
			}
			all = append(all, one)
		}
	}
	return all, nil
}

// parseSetting parses one line. It returns several settings only for a line with several peers.
func parseSetting(line string, flags []cli.Flag) ([]setting, error) {
	if line[0] == '[' {
		return nil, fmt.Errorf("there are no sections: remove %s", line)
	}
	end := strings.IndexFunc(line, func(r rune) bool { return r == '=' || r == ':' || r == '#' || unicode.IsSpace(r) })
	if end < 0 {
		end = len(line)
	}
	f, err := findSetting(line[:end], flags)
	if err != nil {
		return nil, err
	}
	one := setting{name: f.Names()[0]}
	rest, colon := strings.CutPrefix(line[end:], ":")
	rest, equals := strings.CutPrefix(strings.TrimSpace(rest), "=")
	switch first := append(strings.Fields(rest), "")[0]; {
	case first == ":" && !colon && !equals && one.name != "password": // a value may start with a colon, as in ::1
		rest, colon = rest[1:], true
	case strings.HasPrefix(first, ";") && !takesValue(f):
		rest = ""
	}
	var quoted bool
	if one.value, quoted, err = parseValue(strings.TrimSpace(rest), one.name); err != nil {
		return nil, err
	}
	one.literal = strings.HasPrefix(strings.TrimSpace(rest), "'")
	bare := one.value == "" && !quoted
	if !takesValue(f) {
		if bare && !equals && !colon {
			one.value = "true"
		}
		on, ok := spelling.Switch(one.value)
		if !ok {
			return nil, fmt.Errorf("invalid %s %q, should be true or false", one.name, one.value)
		}
		one.value = strconv.FormatBool(on)
		return []setting{one}, nil
	}
	if bare {
		return nil, fmt.Errorf("%s has no value: put # before the line to leave it out, or write \"\" for an empty value", one.name)
	}
	if one.name != peerFlag {
		return []setting{one}, nil
	}
	var peers []setting
	for _, peer := range commaList([]string{one.value}) {
		peers = append(peers, setting{name: peerFlag, value: peer})
	}
	return peers, nil
}

// findSetting returns the flag that word names. It ignores case and leading dashes, and accepts underscores and characters that look
// like ASCII.
func findSetting(word string, flags []cli.Flag) (cli.Flag, error) {
	name := strings.TrimLeft(strings.ReplaceAll(spelling.Plain(word), "_", "-"), "-")
	var known []string
	for _, f := range flags {
		if f.Names()[0] == configFlag {
			continue
		}
		for _, n := range f.Names() {
			if strings.EqualFold(n, name) {
				return f, nil
			}
			if n == peerFlag || f.(cli.VisibleFlag).IsVisible() {
				known = append(known, n)
			}
		}
	}
	proposal := "'weave launch --help' lists them"
	if name == configFlag {
		return nil, errors.New("a configuration file cannot name another")
	}
	if best := spelling.Closest(name, known); best != "" {
		proposal = "did you mean " + best + "?"
	}
	return nil, fmt.Errorf("unknown option %s: %s", word, proposal)
}

// quotes maps opening quotation marks to their closing marks, including those that word processors insert.
var quotes = map[rune]string{'"': `"`, '\'': "'", '“': "”“", '„': "“”", '‘': "’‘"}

// parseValue removes the quotes and a trailing comment from a value.
func parseValue(text, name string) (value string, quoted bool, err error) {
	comment := "#;"
	if name == "password" { // running networks have passwords with " ;"
		comment = "#"
	}
	for open, ends := range quotes {
		inner, ok := strings.CutPrefix(text, string(open))
		if !ok {
			continue
		}
		end := strings.IndexAny(inner, ends)
		if end < 0 {
			return "", false, fmt.Errorf("the quote at the beginning of the value of %s has no end", name)
		}
		rest := strings.TrimLeftFunc(inner[end:], func(r rune) bool { return strings.ContainsRune(ends, r) })
		if rest = strings.TrimSpace(rest); rest != "" && !strings.Contains(comment, rest[:1]) {
			return "", false, fmt.Errorf("%q follows the quoted value of %s: put all of it between quotes of the other kind", rest, name)
		}
		return inner[:end], true, nil
	}
	if strings.HasPrefix(text, "#") {
		return "", false, nil
	}
	for i, r := range text {
		before := strings.TrimRightFunc(text[:i], unicode.IsSpace)
		if !strings.ContainsRune(comment, r) || len(before) == i {
			continue
		}
		if name == "password" {
			return "", false, errors.New("is the # a part of the password? Put the password in quotes, or the comment on a line of its own")
		}
		return before, false, nil
	}
	return text, false, nil
}
