package cli

import (
	"os/exec"
	"strings"
	"testing"
)

// The manual page contains the help of every command, and groff formats it without warnings.
func TestManualHasTheHelp(t *testing.T) {
	verbs := newApp(Commands(), nil).VisibleCommands()
	page := manual(verbs)
	formatted := ""
	if _, err := exec.LookPath("groff"); err == nil {
		cmd := exec.Command("groff", "-man", "-Tutf8", "-ww", "-P-cbou", "-rLL=500n")
		cmd.Stdin = strings.NewReader(page)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("groff: %v\n%s", err, out)
		}
		if strings.Contains(string(out), "warning:") || strings.Contains(string(out), "error:") {
			t.Errorf("groff complains: %.500s", out)
		}
		formatted = strings.Join(strings.Fields(string(out)), " ")
	} else {
		t.Log("groff is missing: the page is compared before it is formatted")
	}
	for _, v := range verbs {
		verbs = append(verbs, subcommands(v)...)
	}
	for _, v := range verbs {
		texts := append([]string{synopsis(v)[len("Usage: "):], explanation(v)}, examplesOf(v)...)
		for _, part := range parts(v) {
			for _, l := range part {
				for _, row := range l.Rows {
					texts = append(texts, row.Left, row.Right)
				}
			}
		}
		for _, text := range texts {
			if !strings.Contains(page, roff(text)) {
				t.Errorf("the page lacks %q of weave %s", text, v.Name)
			}
			if formatted != "" && !strings.Contains(formatted, strings.Join(strings.Fields(text), " ")) {
				t.Errorf("formatted, the page lacks %q of weave %s", text, v.Name)
			}
		}
	}
}
