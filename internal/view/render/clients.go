package render

import (
	"fmt"
	"strings"
	"time"

	"weave.example/weave/internal/api"
)

// Clients returns the output of `weave client list`: a row for each client. Indented lines below a row give the client's networks,
// what it routes, and its faults.
func Clients(list []api.ClientStatus, now time.Time) string {
	t := table{dash: true}
	t.add("NAME", "ADDRESS", "STATE", "HOST", "ENDPOINT", "HANDSHAKE", "RECEIVED", "SENT", "EXPIRES")
	for _, c := range list {
		t.add(clientRow(c, now)...)
		t.note(clientNetworks(c), clientRouting(c), c.Fault)
		if c.OtherEndpoint != "" {
			t.note(fmt.Sprintf("it alternates between %s and %s: two devices seem to use its file. Add a client for each", c.Endpoint, c.OtherEndpoint))
		}
		for _, n := range c.Networks {
			t.note(n.Fault)
		}
	}
	return t.String()
}

// clientRow returns the cells of a client's row.
func clientRow(c api.ClientStatus, now time.Time) []any {
	var address, handshake, expires string
	if len(c.Addresses) > 0 {
		address = c.Addresses[0].String()
	}
	if !c.LastHandshake.IsZero() {
		handshake = roughly(max(0, now.Sub(c.LastHandshake))) + " ago" // another host's clock may be ahead
	}
	switch {
	case c.Expires.After(now):
		expires = "in " + roughly(c.Expires.Sub(now))
	case !c.Expires.IsZero():
		expires = roughly(now.Sub(c.Expires)) + " ago"
	}
	return []any{c.Name, address, c.State, c.Host, c.Endpoint, handshake, byteSize(c.Received), byteSize(c.Sent), expires}
}

// clientNetworks lists a client's networks with its addresses there. It returns "" if it is only in the default network.
func clientNetworks(c api.ClientStatus) string {
	if len(c.Networks) == 0 || len(c.Networks) == 1 && c.Networks[0].Name == "weave" {
		return ""
	}
	var parts []string
	for _, n := range c.Networks {
		switch {
		case len(n.Subnets) == 0:
			n.Name += " (absent)"
		case len(n.Addresses) > 0:
			n.Name += " (" + n.Addresses[0].String() + ")"
		}
		parts = append(parts, n.Name)
	}
	return "networks: " + strings.Join(parts, ", ")
}

// clientRouting describes the options --route and --exit of a client. It returns "" if it has neither.
func clientRouting(c api.ClientStatus) string {
	var routes, parts []string
	for _, route := range c.Routes {
		routes = append(routes, route.String())
	}
	if len(routes) > 0 {
		parts = append(parts, "routes: "+strings.Join(routes, ", "))
	}
	if c.Exit {
		parts = append(parts, "exit: reaches the outside through its host")
	}
	return strings.Join(parts, "; ")
}

// roughly rounds d to the largest unit of which it has at least two.
func roughly(d time.Duration) string {
	const day = 24 * time.Hour
	unit, symbol := time.Second, "s"
	switch {
	case d >= 2*day:
		unit, symbol = day, "d"
	case d >= 2*time.Hour:
		unit, symbol = time.Hour, "h"
	case d >= 2*time.Minute:
		unit, symbol = time.Minute, "m"
	}
	return fmt.Sprintf("%d%s", d.Round(unit)/unit, symbol)
}

// byteSize returns n in the binary units that wg(8) uses.
func byteSize(n uint64) string {
	if n < 1024 {
		return fmt.Sprintf("%d B", n)
	}
	size, prefixes := float64(n)/1024, "KMGTPE"
	for size >= 1023.95 { // would be printed as 1024.0
		size, prefixes = size/1024, prefixes[1:]
	}
	return fmt.Sprintf("%.1f %ciB", size, prefixes[0])
}
