package runtime

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
)

// ParsePort parses an exposed port as engines write it, such as "80/tcp". The protocol defaults to TCP.
func ParsePort(text string) (port uint16, proto string, ok bool) {
	digits, proto, _ := strings.Cut(text, "/")
	number, err := strconv.ParseUint(digits, 10, 16)
	proto = cmp.Or(strings.ToLower(proto), "tcp")
	return uint16(number), proto, err == nil && number > 0 && (proto == "tcp" || proto == "udp" || proto == "sctp")
}

// ExposedPorts returns the valid ports among texts for Container.Exposed: each once, with its protocol, and the lowest first.
func ExposedPorts(texts []string) (all []string) {
	for _, text := range texts {
		if port, proto, ok := ParsePort(text); ok {
			all = append(all, strconv.Itoa(int(port))+"/"+proto)
		}
	}
	slices.SortFunc(all, func(a, b string) int {
		return cmp.Or(cmp.Compare(strings.IndexByte(a, '/'), strings.IndexByte(b, '/')), strings.Compare(a, b))
	})
	return slices.Compact(all)
}
