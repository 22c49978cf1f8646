package api

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
)

// The operations that show the status. All but GetReport fail with KindUnavailable until the daemon is ready; the error's text is the
// status so far.
var (
	// GetReport returns Weave Net's report.
	GetReport = Op[None, Report]{Route: "GET /report", Public: true}
	// GetSummary returns the output of `weave status`.
	GetSummary = Op[None, string]{Route: "GET /status", Public: true}
	// GetPart returns a part of the status, by default in FormText.
	GetPart = Op[PartRequest, string]{Route: "GET /status/{part}", Method: "status", Public: true}
	// CheckSpace returns the output of `weave ipam check`.
	CheckSpace = Op[None, string]{Route: "GET /status/ipam/check", Public: true}
	// GetParts calls GetPart on every host, by default with FormJSON. It returns one entry per host, also for those that fail, sorted by
	// nickname.
	GetParts = Op[PartRequest, []HostPart]{Route: "GET /hosts/status"}
)

// Form is a way to print a part of the status, or a list of containers.
type Form string

// The forms of a part.
const (
	FormText  Form = "text"  // for scripts of Weave Net
	FormTable Form = "table" // for a terminal
	FormJSON  Form = "json"  // one line; an empty list is []
)

// PartRequest selects a part of the status. The part "" is the summary.
type PartRequest struct {
	Part string `form:"part"`
	Form Form   `form:"form"`
}

// Complete checks the form.
func (q *PartRequest) Complete() error {
	if !slices.Contains([]Form{"", FormText, FormTable, FormJSON}, q.Form) {
		return Invalid("invalid form " + strconv.Quote(string(q.Form)) + ", should be json, text or table")
	}
	return nil
}

// HostPart is one host's answer to a PartRequest.
type HostPart struct {
	Name, NickName string
	Error          string          `json:",omitempty"` // why there is no answer
	Text           string          `json:",omitempty"` // for FormText and FormTable
	Status         json.RawMessage `json:",omitempty"` // for FormJSON
}

// Label returns the name by which users know the host.
func (p HostPart) Label() string { return cmp.Or(p.NickName, p.Name) }
