package check

import (
	"context"
	"net/netip"
)

// Levels of a Finding.
const (
	Fine    = "ok"
	Warning = "warning" // weave works, but not as well as it could, or perhaps
	Problem = "problem" // weave does not work, or not with that host
)

// Finding is what was found of one thing.
type Finding struct {
	Level string `json:"level"`
	Topic string `json:"topic"`
	Text  string `json:"text"` // what is so and, unless it is fine, what to do
}

// Asked is what to look at.
type Asked struct {
	Root     bool
	Running  bool // a daemon runs: its ports are taken by itself
	Port     int
	Loopback []string // where status is served, IP:port
	Range    netip.Prefix
	Resolv   string            // the file that names the host's name servers
	Engines  map[string]string // name to path of its socket
	Hosts    []Host

	Passwords []string // to try with the hosts
	Encrypted bool     // the daemon that runs has a password
}

// Host is another host, by the user's name for it.
type Host struct {
	Name string // as the user wrote it
	Host string
	Port int
	Path string // how the daemon that runs reaches it now; "": it does not, or none runs

	Target  bool   // that daemon was told to connect to it
	Failure string // why its last attempt to connect failed; "": it made none
}

// Run looks at everything, and tells of each thing as soon as it is known.
func Run(ctx context.Context, asked Asked, tell func(Finding)) {
	for _, look := range []func(context.Context, Asked) []Finding{kernel, tunnels, ports, overlaps, firewall, clock, engines, names} {
		for _, f := range look(ctx, asked) {
			tell(f)
		}
	}
	for _, h := range asked.Hosts {
		for _, f := range reach(ctx, asked, h) {
			f.Topic = h.Name
			tell(f)
		}
	}
}

func fine(topic, text string) []Finding    { return []Finding{{Fine, topic, text}} }
func warning(topic, text string) []Finding { return []Finding{{Warning, topic, text}} }
func problem(topic, text string) []Finding { return []Finding{{Problem, topic, text}} }
