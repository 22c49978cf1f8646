package check

import (
	"context"
	"net/netip"

	"weave.example/weave/internal/api"
)

// Levels of a Finding.
const (
	Fine    = "ok"
	Untried = "untried" // no fault was found, but no packet has shown that it works
	Warning = "warning" // weave works, but is degraded or may fail
	Problem = "problem" // weave does not work, or not with that host
)

// Finding is the result of one check.
type Finding struct {
	Level string `json:"level"`
	Topic string `json:"topic"`
	Text  string `json:"text"` // the result and, unless it is Fine, the remedy
}

// Options describes what to check.
type Options struct {
	Root      bool
	Running   bool // a daemon is running and holds the ports
	Port      int
	Loopback  []string // IP:port of the status listeners
	Range     netip.Prefix
	Fresh     bool              // no daemon has run here, so no container has an address in Range
	Left      string            // the bridge of a daemon that has stopped
	Resolv    string            // path of resolv.conf
	Upstreams []netip.AddrPort  // the name servers that replace those of Resolv
	Engines   map[string]string // socket path by engine name
	Hosts     []Host

	Passwords []string // passwords to try with Hosts
	Encrypted bool     // the running daemon has a password

	// Of the running daemon:
	Chosen     bool           // the user has chosen Range
	Bridge     string         // "" if it has none, or keeps it closed
	Subnets    []netip.Prefix // of its containers
	NameServer netip.AddrPort // invalid if this host's programs cannot ask it
	Domain     string
}

// Host is a remote host to check.
type Host struct {
	Name string // as the user wrote it
	Host string
	Port int
	Path *api.Path // the running daemon's path to it; nil if there is none

	Target  bool   // it is a target of the running daemon
	Refusal string // the peer.Cause of the daemon's last attempt, if the host refused its password
}

// Run runs all checks and calls report with each finding as soon as it is known.
func Run(ctx context.Context, asked Options, report func(Finding)) {
	for _, check := range []func(context.Context, Options) []Finding{kernel, ports, overlaps, firewall, savedRules, clock, engines, names} {
		for _, f := range check(ctx, asked) {
			report(f)
		}
	}
	for _, h := range asked.Hosts {
		for _, f := range reach(ctx, asked, h) {
			f.Topic = h.Name
			report(f)
		}
	}
}

func fine(topic, text string) []Finding    { return []Finding{{Fine, topic, text}} }
func untried(topic, text string) []Finding { return []Finding{{Untried, topic, text}} }
func warning(topic, text string) []Finding { return []Finding{{Warning, topic, text}} }
func problem(topic, text string) []Finding { return []Finding{{Problem, topic, text}} }
