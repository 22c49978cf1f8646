package resolvconf

import (
	"iter"
	"net/netip"
	"strconv"
	"strings"
)

// MaxSize is the size in bytes above which a file is not worth parsing.
const MaxSize = 64 << 10

const maxNdots = 15

// Config holds the settings of a file.
type Config struct {
	Servers []netip.Addr // in the file's order, with duplicates
	Search  []string     // as written, so a domain may end in a dot or be "."
	Ndots   int          // a name with this many dots is tried before the search list
}

// Parse returns the settings in text.
func Parse(text string) Config {
	c := Config{Ndots: 1}
	for line := range Lines(text) {
		if len(line.Values) == 0 {
			continue
		}
		switch line.Kind {
		case Server:
			if a, err := netip.ParseAddr(line.Values[0]); err == nil {
				c.Servers = append(c.Servers, a)
			}
		case Search:
			c.Search = line.Values
		case Options:
			for _, option := range line.Values {
				if value, ok := strings.CutPrefix(option, "ndots:"); ok {
					n, _ := strconv.Atoi(value) // 0 if it is not a number, as in glibc
					c.Ndots = min(max(n, 0), maxNdots)
				}
			}
		}
	}
	return c
}

// ServersOrDefault returns the servers that a resolver queries: c.Servers, or 127.0.0.1 if there are none.
func (c Config) ServersOrDefault() []netip.Addr {
	if len(c.Servers) == 0 {
		return []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1})}
	}
	return c.Servers
}

// Kind classifies a line by its keyword.
type Kind int

// The kinds of lines.
const (
	Other   Kind = iota // a comment, or any other keyword
	Server              // nameserver
	Search              // search or domain
	Options             // options
)

// A Line is a line that is not blank.
type Line struct {
	Kind   Kind
	Values []string // the words after the keyword that a resolver reads; none for Other
	Text   string   // as written, and ending in a newline
}

// Lines returns the lines of text, for callers that edit a file.
func Lines(text string) iter.Seq[Line] {
	return func(yield func(Line) bool) {
		for written := range strings.Lines(text) {
			words := strings.Fields(written)
			if len(words) == 0 {
				continue
			}
			line := Line{Text: strings.TrimSuffix(written, "\n") + "\n"}
			all, first := words[1:], words[1:min(len(words), 2)]
			switch words[0] {
			case "nameserver":
				line.Kind, line.Values = Server, first
			case "domain":
				line.Kind, line.Values = Search, first
			case "search":
				line.Kind, line.Values = Search, all
			case "options":
				line.Kind, line.Values = Options, all
			}
			if !yield(line) {
				return
			}
		}
	}
}
