package podman

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestEventInFile(t *testing.T) {
	t.Parallel()
	id, other := strings.Repeat("ab", 32), strings.Repeat("cd", 32)
	began := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	at := func(n int) time.Time { return began.Add(time.Duration(n) * time.Second) }
	event := func(n int, id, status string) string {
		return fmt.Sprintf(`{"ID":%q,"Image":"i","Name":"web","Status":%q,"Time":%q,"Type":"container","Attributes":{"weave":"true"}}`+"\n",
			id, status, at(n).Format(time.RFC3339Nano))
	}
	var text strings.Builder
	for n := range 10000 { // more than is read at once
		switch n {
		case 5000:
			text.WriteString(strings.Replace(event(n, id, "create"), "web", "first", 1))
		case 5002:
			text.WriteString(strings.Replace(event(n, id, "rename"), "web", "second", 1))
		case 5003:
			text.WriteString(event(n, id, "rename"))
		case 5001:
			text.WriteString("null\n\n{\n" + strings.Replace(event(n, other, "create"), "web", id, 1))
		default:
			text.WriteString(event(n, id, "health_status"))
		}
	}
	path := filepath.Join(t.TempDir(), "events.log")
	if err := os.WriteFile(path, []byte(text.String()), 0o644); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		path, id string
		since    time.Time
		want     bool
	}{
		"there":            {path, id, at(4999), true},
		"all is read":      {path, id, time.Unix(1, 0), true},
		"made later":       {path, id, at(9000), false},
		"unknown":          {path, strings.Repeat("ef", 32), time.Unix(1, 0), false},
		"no file":          {path + "x", id, at(4999), false},
		"what is no event": {t.TempDir(), id, at(4999), false},
	} {
		ev, found := eventInFile(c.path, c.id, c.since)
		if found != c.want || found && (ev.Name != "web" || ev.Attributes["weave"] != "true") || !found && ev.Name != "" {
			t.Errorf("%s: %+v, %v", name, ev, found)
		}
	}
}

// Shell scripts replace journalctl and podman.
func TestPodmanLabels(t *testing.T) {
	defer func(usual time.Duration) { labelsTimeout = usual }(labelsTimeout)
	defer func(usual time.Duration) { renamesTimeout = usual }(renamesTimeout)
	labelsTimeout = time.Minute // the machine may be busy
	const (
		found  = `case "$*" in *PODMAN_EVENT=create*) echo '{"PODMAN_NAME":"web","PODMAN_LABELS":"{\"weave\":\"true\"}"}';; esac`
		others = `case "$*" in *PODMAN_TYPE=container*) echo health;; esac`
		events = `echo '{"Name":"web","Status":"create","Attributes":{"weave":"true"}}'`
	)
	for name, c := range map[string]struct {
		journalctl, podman string
		problem            string
	}{
		"in the journal":              {journalctl: found, podman: "exit 1"},
		"in a unit":                   {journalctl: `[ -z "${NOTIFY_SOCKET+set}" ] || exit 1; ` + found, podman: "exit 1"},
		"not in the journal any more": {journalctl: others, podman: events, problem: "do not reach back"},
		"a journal without Podman's":  {journalctl: "exit 0", podman: events},
		"renamed in the journal": {journalctl: `echo '{"PODMAN_NAME":"old","PODMAN_LABELS":"{\"weave\":\"true\"}"}'
			echo '{"PODMAN_EVENT":"rename","PODMAN_NAME":"web"}'`, podman: "exit 1"},
		"renamed in the events":            {podman: `echo '{"Name":"old","Status":"create","Attributes":{"weave":"true"}} {"Name":"web","Status":"rename"}'`},
		"no journal":                       {podman: events},
		"a long log":                       {podman: events + "; exec sleep 100"},
		"neither":                          {podman: "exit 0", problem: "do not reach back"},
		"Podman has a problem":             {podman: "echo broken >&2; exit 125", problem: "broken"},
		"a journal entry that is none":     {journalctl: "echo '{'", podman: events},
		"a container without labels there": {journalctl: `echo '{"PODMAN_NAME":"web"}'`, podman: "exit 1", problem: "-"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for program, script := range map[string]string{"journalctl": c.journalctl, "podman": c.podman} {
				if script == "" {
					continue
				}
				if err := os.WriteFile(filepath.Join(dir, program), []byte("#!/bin/sh\nPATH=/usr/bin:/bin\n"+script+"\n"), 0o755); err != nil {
					t.Fatal(err)
				}
			}
			t.Setenv("PATH", dir)
			t.Setenv("NOTIFY_SOCKET", "@unit")
			renamesTimeout = time.Minute
			if name == "a long log" {
				renamesTimeout = time.Millisecond
			}
			got, labels, err := podmanLabels(t.Context(), strings.Repeat("ef", 32), time.Unix(1, 0))
			switch {
			case name == "a long log":
				if got != "web" || labels["weave"] != "true" || !errors.Is(err, errRenames) {
					t.Errorf("%q, %v, %v", got, labels, err)
				}
			case c.problem == "-":
				if got != "web" || len(labels) > 0 || err != nil {
					t.Errorf("%q, %v, %v", got, labels, err)
				}
			case c.problem != "":
				if got != "" || err == nil || !strings.Contains(err.Error(), c.problem) {
					t.Errorf("%q, %v; want an error with %q", got, err, c.problem)
				}
			case got != "web" || labels["weave"] != "true" || err != nil:
				t.Errorf("%q, %v, %v", got, labels, err)
			}
		})
	}
}
