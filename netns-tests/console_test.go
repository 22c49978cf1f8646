package netnstests

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"weave.example/weave/netns-tests/lab"
)

// typed is a command that a page shows at a prompt, with its output.
type typed struct {
	line    int
	host    int // from 0
	command string
	prints  string // empty if the page shows no output
}

// consoleLine matches a command at the prompt "hostN$", or at "$", which stands for host1.
var consoleLine = regexp.MustCompile(`^(?:host([1-9]))?\$ (.+)$`)

// pageText returns a page. For "FILE#Title" it returns only the section "## Title", after blank lines that preserve line numbers.
func pageText(t *testing.T, page string) string {
	t.Helper()
	file, title, _ := strings.Cut(page, "#")
	text, err := os.ReadFile(file)
	must(t, err)
	if title == "" {
		return string(text)
	}
	before, section, found := strings.Cut(string(text), "\n## "+title+"\n")
	if !found {
		t.Fatalf("%s has no section %q", file, title)
	}
	section, _, _ = strings.Cut(section, "\n## ")
	return strings.Repeat("\n", strings.Count(before, "\n")+2) + section
}

// codeBlock returns the first code block of a page in the given language.
func codeBlock(t *testing.T, page, language string) string {
	t.Helper()
	_, rest, found := strings.Cut(pageText(t, page), "```"+language+"\n")
	if !found {
		t.Fatalf("%s has no %s block", page, language)
	}
	code, _, _ := strings.Cut(rest, "```")
	return code
}

// commandsOf returns the commands in a page's console blocks. The prompt "laptop$" stands for host4.
func commandsOf(t *testing.T, page string) []typed {
	t.Helper()
	var out []typed
	console, input := false, false
	for n, line := range strings.Split(pageText(t, page), "\n") {
		if rest, ok := strings.CutPrefix(line, "laptop$ "); ok {
			line = "host4$ " + rest
		}
		m := consoleLine.FindStringSubmatch(line)
		switch {
		case strings.HasPrefix(line, "```"):
			console = line == "```console"
		case !console:
		case input:
			out[len(out)-1].command += "\n" + line
			input = line != "END"
		case len(out) > 0 && strings.HasSuffix(out[len(out)-1].command, `\`):
			out[len(out)-1].command += "\n" + line
		case m != nil:
			out = append(out, typed{line: n + 1, host: int(cmp.Or(m[1], "1")[0] - '1'), command: m[2]})
			input = strings.HasSuffix(line, "<<'END'")
		case len(out) > 0:
			out[len(out)-1].prints += line + "\n"
		}
	}
	return out
}

// follows runs a page's commands in order and checks their output. It returns the number of commands.
func follows(t *testing.T, page string, hosts []*lab.Host) int {
	t.Helper()
	binary, err := lab.Binary()
	must(t, err)
	dir := t.TempDir()
	must(t, os.Symlink(binary, filepath.Join(dir, "weave")))
	byDefault(hosts...)
	all := commandsOf(t, page)
	var invitation pageInvitation
	for _, c := range all {
		c = invitation.adapt(c)
		if name, ok := strings.CutPrefix(c.command, "ip netns add "); ok {
			namespace(t, name)
			continue
		}
		eventually(t, soon, func() error {
			r := shell(hosts[c.host], dir, c.command)
			stays := strings.HasSuffix(c.command, "&")
			switch {
			case c.prints != "" && r.Stdout != c.prints: // the change may not have reached this host yet
				return fmt.Errorf("%s:%d: host%d$ %s: %v\nwant %q", page, c.line, c.host+1, c.command, r, c.prints)
			case c.prints == "" && (r.RC != 0 || r.Err != nil || r.Held && !stays):
				t.Fatalf("%s:%d: host%d$ %s: %v", page, c.line, c.host+1, c.command, r)
			}
			invitation.note(r)
			return nil
		})
	}
	return len(all)
}

// namespace does what `ip netns add` does, except that it leaves the mounts of /run/netns as the lab made them.
func namespace(t *testing.T, name string) {
	t.Helper()
	namedNS(t, name)
	t.Cleanup(func() { _ = exec.Command("sh", "-c", "kill $(ip netns pids "+name+")").Run() }) // usually there are none
}

// addressed replaces the names host1 to host3 by the hosts' addresses.
func addressed(line string) string {
	for i := 1; i <= 3; i++ {
		line = regexp.MustCompile(fmt.Sprintf(`\bhost%d\b`, i)).ReplaceAllString(line, fmt.Sprintf("10.99.0.%d", i))
	}
	return line
}

// shell runs a line as a user at a host's prompt would.
func shell(h *lab.Host, bin, line string) lab.Result {
	line = addressed(line)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	env := append([]string{
		"PATH=" + bin + ":" + os.Getenv("PATH"),
		"WEAVE_STATE_DIR=" + h.StateDir, "WEAVE_RUN_DIR=" + h.RunDir,
	}, h.Env...)
	return h.Run(ctx, env, "", "sh", "-c", line)
}
