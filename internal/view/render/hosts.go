package render

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"weave.example/weave/internal/api"
)

// Hosts returns the output of `weave status --all-hosts`: a row for each host, with its problems below it.
func Hosts(list []api.HostSummary) string {
	t := table{dash: true}
	t.add("HOST", "NAME", "VERSION", "CONTAINERS", "LINKS", "PROBLEMS")
	for _, h := range list {
		containers, links := "", ""
		if h.Error == "" {
			containers, links = strconv.Itoa(h.Containers), fmt.Sprintf("%d/%d", h.Established, h.Links)
		}
		t.add(h.NickName, h.Name, h.Version, containers, links, len(h.Problems))
		t.note(h.Problems...)
	}
	return t.String()
}

// Parts returns the output of `weave status PART --all-hosts`. In FormTable each host has a heading. In FormText each line starts with
// its host, which grep then shows. No host can write a line in the name of another.
func Parts(parts []api.HostPart, form api.Form) string {
	names := peerNames{}
	for _, p := range parts {
		names[p.NickName]++
	}
	var b strings.Builder
	for i, p := range parts {
		prefix := OneLine(names.of(p.Name, p.NickName)) + ": "
		if form == api.FormTable {
			if i > 0 {
				b.WriteByte('\n')
			}
			b.WriteString(OneLine(label(p.Name, p.NickName)) + "\n")
			prefix = noteIndent
		}
		text := cmp.Or(Visible(p.Text), "none")
		if p.Error != "" {
			text = "error: " + OneLine(p.Error)
		}
		for line := range strings.Lines(text) {
			b.WriteString(prefix + strings.TrimSuffix(line, "\n") + "\n")
		}
	}
	return b.String()
}

// peerNames counts peers by nickname. The table shows a peer's nickname unless it is ambiguous.
type peerNames map[string]int

func (n peerNames) of(name, nick string) string {
	if nick == "" || n[nick] > 1 {
		return name
	}
	return nick
}
