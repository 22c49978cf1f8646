package top

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"weave.example/weave/internal/api"
)

// A view is one table.
type view struct {
	name    string
	columns []column
	rows    func(api.Survey) []row
}

// A column shows a row's next text, or a number.
type column struct {
	title  string
	order  order             // that sorts by it, if any
	number func(*row) string // nil for a text
	rank   int               // a narrow screen drops the highest rank first, and never 0
}

// A row is a container's interface, a link, a host, a client or a problem.
type row struct {
	id        string   // stays the same from one survey to the next
	texts     []string // of the columns without a number; the last is a note of any length
	rate      api.Rate
	rtt, loss float64
	problem   bool
	describe  func() (details []field, data any) // data is for JSON
}

// A field is a line of a row's details.
type field struct{ label, value string }

var (
	sentColumn     = column{title: "SENT", order: byRate, number: func(r *row) string { return bitRate(r.rate.Sent) }}
	receivedColumn = column{title: "RECV", order: byRate, number: func(r *row) string { return bitRate(r.rate.Received) }}
	rttColumn      = column{title: "RTT", order: byRTT, number: func(r *row) string { return roundTrip(r.rtt) }, rank: 1}
	lossColumn     = column{title: "LOSS", order: byLoss, number: func(r *row) string { return lossRate(r.rtt, r.loss) }, rank: 1}
)

// Indexes of views.
const (
	containersView = iota
	linksView
	hostsView
	clientsView
	problemsView
)

var views = []view{
	containersView: {"containers", []column{
		{title: "CONTAINER", order: byName},
		{title: "HOST", rank: 1},
		{title: "NETWORK", rank: 3},
		{title: "ADDRESS", rank: 2},
		sentColumn, receivedColumn,
		{title: "NOTE", rank: 4},
	}, containerRows},
	linksView: {"links", []column{
		{title: "FROM", order: byName},
		{title: "TO"},
		{title: "PATH", rank: 2},
		{title: "ENCRYPTION", rank: 4},
		sentColumn, receivedColumn, rttColumn, lossColumn,
		{title: "NOTE", rank: 3},
	}, linkRows},
	hostsView: {"hosts", []column{
		{title: "HOST", order: byName},
		{title: "VERSION", rank: 5},
		{title: "CONTAINERS", rank: 4},
		{title: "LINKS", rank: 2},
		sentColumn, receivedColumn, rttColumn, lossColumn,
		{title: "NOTE", rank: 3},
	}, hostRows},
	clientsView: {"clients", []column{
		{title: "CLIENT", order: byName},
		{title: "STATE", rank: 1},
		{title: "HOST", rank: 2},
		{title: "ADDRESS", rank: 3},
		{title: "ENDPOINT", rank: 5},
		sentColumn, receivedColumn,
		{title: "NOTE", rank: 4},
	}, clientRows},
	problemsView: {"problems", []column{{title: "WHERE", order: byName}, {title: "PROBLEM"}}, problemRows},
}

// sorts reports whether the view has a column for an order.
func (v view) sorts(o order) bool {
	return slices.ContainsFunc(v.columns, func(c column) bool { return c.order == o })
}

func roundTrip(ms float64) string {
	if ms <= 0 {
		return "-"
	}
	return threeDigits(ms) + "ms"
}

func lossRate(rtt, percent float64) string {
	if rtt <= 0 && percent <= 0 {
		return "-"
	}
	return fmt.Sprintf("%.0f%%", percent)
}

func rateField(r api.Rate) field {
	return field{"Rate", "sends " + bitRate(r.Sent) + ", receives " + bitRate(r.Received) + " bit/s"}
}

func joined[T fmt.Stringer](list []T) string { return strings.Join(api.Texts(list), " ") }

func first[T fmt.Stringer](list []T) string { return joined(list[:min(len(list), 1)]) }

func containerRows(s api.Survey) (rows []row) {
	faults := map[string]string{}
	for _, n := range s.Networks {
		faults[n.Name] = n.Problem
	}
	for i := range s.Hosts {
		h := &s.Hosts[i]
		for j := range h.Containers {
			c := &h.Containers[j]
			address, _, _ := strings.Cut(first(c.Addresses), "/")
			fault := cmp.Or(faults[c.Network], c.Health)
			rows = append(rows, row{
				id: h.Name + c.ID + c.MAC, texts: []string{c.Name, h.Label(), c.Network, address, fault}, rate: c.Rate, problem: fault != "",
				describe: func() ([]field, any) { return describeContainer(h, *c, fault) },
			})
		}
	}
	return rows
}

func describeContainer(h *api.Host, c api.Interface, fault string) ([]field, any) {
	var names []string
	for _, n := range h.Names {
		if n.Owner == c.ID && !slices.Contains(names, n.Name) {
			names = append(names, n.Name)
		}
	}
	details := []field{
		{"Container", c.Name},
		{"Problem", fault},
		{"ID", c.ID},
		{"Host", h.Label()},
		{"Network", c.Network},
		{"MAC", c.MAC},
		{"Addresses", joined(c.Addresses)},
		{"Names", strings.Join(names, " ")},
		rateField(c.Rate),
	}
	return details, struct {
		Host string
		api.Interface
	}{h.Label(), c}
}

func linkRows(s api.Survey) (rows []row) {
	for i := range s.Hosts {
		h := &s.Hosts[i]
		for j := range h.Links {
			l := &h.Links[j]
			path := l.Path
			if l.State != api.StateEstablished {
				path = l.State
			}
			rows = append(rows, row{
				id: h.Name + cmp.Or(l.Peer, l.Address), texts: []string{h.Label(), l.Label(), path, l.Encryption, cmp.Or(l.Problem, l.Reason)},
				rate: l.Rate, rtt: l.RTT, loss: l.Loss, problem: l.Problem != "",
				describe: func() ([]field, any) { return describeLink(h, *l) },
			})
		}
	}
	return rows
}

func describeLink(h *api.Host, l api.Link) ([]field, any) {
	mtu := ""
	if l.MTU > 0 {
		mtu = strconv.Itoa(l.MTU)
	}
	details := []field{
		{"From", h.Label()},
		{"To", l.Label()},
		{"Problem", l.Problem},
		{"Remedy", l.Remedy},
		{"Address", l.Address},
		{"State", l.State},
		{"Path", l.Path},
		{"Via", l.Via},
		{"Reason", l.Reason},
		{"Encryption", l.Encryption},
		{"Round trip", roundTrip(l.RTT)},
		{"Loss", lossRate(l.RTT, l.Loss)},
		{"MTU", mtu},
		rateField(l.Rate),
	}
	for _, a := range l.Attempts {
		details = append(details, field{"Attempt", a.Address + ": " + a.Error})
	}
	return details, struct {
		Host string
		api.Link
	}{h.Label(), l}
}

// hostRows gives each host the round trip and the loss of its worst links.
func hostRows(s api.Survey) (rows []row) {
	s = s.WithoutSymptoms()
	for i := range s.Hosts {
		h := &s.Hosts[i]
		sum := h.Summary()
		r := row{id: h.Name, texts: []string{h.Label(), h.Version, "", "", cmp.Or(strings.Join(sum.Problems, "; "), sum.Error)}, rate: h.Rate, problem: len(sum.Problems) > 0}
		if sum.Error == "" {
			r.texts[2], r.texts[3] = strconv.Itoa(sum.Containers), fmt.Sprintf("%d/%d", sum.Established, sum.Links)
		}
		for _, l := range h.Links {
			r.rtt, r.loss = max(r.rtt, l.RTT), max(r.loss, l.Loss)
		}
		r.describe = func() ([]field, any) {
			return hostDetails(h, sum), struct {
				api.HostSummary
				Rate      api.Rate
				RTT, Loss float64
			}{sum, h.Rate, r.rtt, r.loss}
		}
		rows = append(rows, r)
	}
	return rows
}

func hostDetails(h *api.Host, sum api.HostSummary) []field {
	details := []field{{"Host", h.Label()}}
	for _, text := range sum.Problems {
		details = append(details, field{"Problem", text})
	}
	version := h.Version
	if h.Rootless {
		version += ", without root"
	}
	details = append(details, field{"Name", h.Name}, field{"Version", version}, field{"Addresses", joined(h.Addresses)}, rateField(h.Rate))
	for _, l := range h.Links {
		details = append(details, field{"Link", fmt.Sprintf("%s: %s, %s, rtt %s, loss %s", l.Label(), l.State, cmp.Or(l.Path, "none"), roundTrip(l.RTT), lossRate(l.RTT, l.Loss))})
	}
	for _, c := range h.Containers {
		details = append(details, field{"Container", c.Name + " " + joined(c.Addresses)})
	}
	for _, c := range h.LastContainers {
		details = append(details, field{"Container", c.Name + " " + joined(c.Addresses) + ", last known"})
	}
	for _, t := range h.Services { // a target has an entry for each address
		if f := (field{"Service", fmt.Sprintf("%s %s/%s to %s: %s", t.Kind, t.At, t.Proto, t.Target, t.State)}); !slices.Contains(details, f) {
			details = append(details, f)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(h.Clients)) {
		details = append(details, field{"Client", name})
	}
	return details
}

func clientRows(s api.Survey) (rows []row) {
	rates := map[string]api.Rate{} // a client that moves is at two hosts for a moment
	for _, h := range s.Hosts {
		for name, r := range h.Clients {
			rates[name] = api.Rate{Sent: rates[name].Sent + r.Sent, Received: rates[name].Received + r.Received}
		}
	}
	for _, c := range s.Clients {
		rows = append(rows, row{
			id: c.Name + c.PublicKey, texts: []string{c.Name, string(c.State), c.Host, first(c.Addresses), c.Endpoint, c.Fault},
			rate: rates[c.Name], problem: c.Fault != "", describe: func() ([]field, any) { return describeClient(c, rates[c.Name]) },
		})
	}
	return rows
}

func describeClient(c api.ClientStatus, rate api.Rate) ([]field, any) {
	when := func(t time.Time) string {
		if t.IsZero() {
			return ""
		}
		return t.Format(time.RFC3339)
	}
	details := []field{
		{"Client", c.Name},
		{"Problem", c.Fault},
		{"State", string(c.State)},
		{"Host", c.Host},
		{"Endpoint", c.Endpoint},
		{"Addresses", joined(c.Addresses)},
		{"Routes", joined(c.Routes)},
		{"Public key", c.PublicKey},
		{"Handshake", when(c.LastHandshake)},
		{"Expires", when(c.Expires)},
		rateField(rate),
	}
	return details, struct {
		api.ClientStatus
		Rate api.Rate
	}{c, rate}
}

// problemRows lists the problems of hosts, links, services, networks and clients.
func problemRows(s api.Survey) (rows []row) {
	for _, f := range s.Findings() {
		rows = append(rows, row{id: f.ID, texts: []string{f.Where, f.Text}, problem: true, describe: func() ([]field, any) {
			return []field{{"Where", f.Where}, {"Problem", f.Text}}, struct{ Where, Problem string }{f.Where, f.Text}
		}})
	}
	return rows
}
