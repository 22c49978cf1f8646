package api

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// AllHosts fetches the status of every host.
type AllHosts interface {
	// Parts asks each host for a part of its status. It returns one entry per host, also for those that fail.
	Parts(ctx context.Context, q PartRequest) []HostPart
}

// HostPart is one host's answer to a PartRequest.
type HostPart struct {
	Name, NickName string
	Error          string          `json:",omitempty"` // why there is no answer
	Text           string          `json:",omitempty"` // for FormText and FormTable
	Status         json.RawMessage `json:",omitempty"` // for FormJSON
}

func (p HostPart) label() string { return cmp.Or(p.NickName, p.Name) }

func (s *Server) addAllHostsRoutes(mux router) {
	mux.Handle("GET /hosts/status", func(r *http.Request) (response, error) {
		q := PartRequest{r.Form.Get("part"), cmp.Or(Form(r.Form.Get("form")), FormJSON)}
		if !IsStatusPart(q.Part) {
			return response{}, BadRequest("invalid part " + strconv.Quote(q.Part) + ", should be targets, connections, peers, dns, ipam or networks")
		}
		if q.Form != FormText && q.Form != FormTable && q.Form != FormJSON {
			return response{}, BadRequest("invalid form " + strconv.Quote(string(q.Form)) + ", should be json, text or table")
		}
		parts := s.backends.AllHosts.Parts(r.Context(), q)
		slices.SortStableFunc(parts, func(a, b HostPart) int { return strings.Compare(a.label(), b.label()) })
		return asJSON(orEmpty(parts), "\n"), nil
	})
}

// Part fetches a part of this host's status.
func (c *Client) Part(ctx context.Context, q PartRequest) (string, error) {
	r, err := decode[Report](c.Report(ctx))
	if err != nil {
		return "", err
	}
	return RenderPart(r, q)
}

// Parts fetches a part of every host's status, sorted by nickname.
func (c *Client) Parts(ctx context.Context, q PartRequest) ([]HostPart, error) {
	return decode[[]HostPart](c.do(ctx, http.MethodGet, "/hosts/status", url.Values{"part": {q.Part}, "form": {string(q.Form)}}))
}

// RenderParts returns the output of `weave status PART --all-hosts`. In FormTable each host has a heading. In FormText each line starts with
// its host, which grep then shows. No host can write a line in the name of another.
func RenderParts(parts []HostPart, form Form) string {
	names := peerNames{}
	for _, p := range parts {
		names[p.NickName]++
	}
	var b strings.Builder
	for i, p := range parts {
		prefix := OneLine(names.of(p.Name, p.NickName)) + ": "
		if form == FormTable {
			if i > 0 {
				b.WriteByte('\n')
			}
			b.WriteString(OneLine(p.Name+"("+p.NickName+")") + "\n")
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
