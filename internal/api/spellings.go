package api

import (
	"regexp"
	"strings"
)

// Users write containers and ports in several ways, and every verb accepts all of them. Each request has one way, and the
// functions here convert to it. They leave other text unchanged, so that the request's own check reports it.

var (
	portPattern     = regexp.MustCompile(`^(?:([0-9]{1,5})(?:/(tcp|udp|sctp))?|(tcp|udp|sctp)/([0-9]{1,5}))$`)
	peerNamePattern = regexp.MustCompile(`^[[:xdigit:]]{2}(:[[:xdigit:]]{2}){5}$`)
)

// SplitPort splits 80, 80/tcp or tcp/80. proto is "" if text has none. The number's range is not checked.
func SplitPort(text string) (number, proto string, ok bool) {
	m := portPattern.FindStringSubmatch(text)
	if m == nil {
		return "", "", false
	}
	return m[1] + m[4], m[2] + m[3], true
}

// ProtocolFirst rewrites 80/tcp as tcp/80.
func ProtocolFirst(text string) string {
	if number, proto, _ := SplitPort(text); proto != "" {
		return proto + "/" + number
	}
	return text
}

// CutProtocol removes the protocol from the ports among fields that colons separate, as in udp/53, db:53/udp or udp/5353:db:53. It returns
// text and "" unless the ports name exactly one protocol.
func CutProtocol(text string) (rest, proto string) {
	fields := strings.Split(text, ":")
	for i, field := range fields {
		number, own, _ := SplitPort(field)
		switch {
		case own == "":
		case proto != "" && proto != own:
			return text, ""
		default:
			fields[i], proto = number, own
		}
	}
	return strings.Join(fields, ":"), proto
}

// ProtocolLast moves the protocol that CutProtocol finds to the end, as in 5353:db:53/udp.
func ProtocolLast(text string) string {
	if rest, proto := CutProtocol(text); proto != "" {
		return rest + "/" + proto
	}
	return text
}

// CutHost splits NAME@HOST at the first @. If text has no host, it returns text, "" and false. Code that knows the hosts uses AtHost.
func CutHost(text string) (name, host string, found bool) {
	if name, host, _ = strings.Cut(text, "@"); name == "" || host == "" {
		return text, "", false
	}
	return name, host, true
}

// AtHost splits NAME@HOST, and returns the items that are on HOST. If there are none, it returns text and nil. Both halves may contain @,
// as the nickname USER@MACHINE:PORT does. HOST may be that MACHINE alone, unless a host has this very name.
func AtHost[T any](text string, items []T, hostOf func(T) (name, nickname string)) (name string, there []T) {
	for _, is := range []func(text, name, nickname string) bool{isHost, onMachine} {
		for at := 1; at < len(text)-1; at++ {
			if text[at] != '@' {
				continue
			}
			if there = onHost(text[at+1:], items, hostOf, is); there != nil {
				return text[:at], there
			}
		}
	}
	return text, nil
}

// OnHost returns the items that are on a HOST of AtHost.
func OnHost[T any](host string, items []T, hostOf func(T) (name, nickname string)) []T {
	if there := onHost(host, items, hostOf, isHost); there != nil {
		return there
	}
	return onHost(host, items, hostOf, onMachine)
}

func onHost[T any](host string, items []T, hostOf func(T) (name, nickname string), is func(text, name, nickname string) bool) (there []T) {
	for _, item := range items {
		if name, nickname := hostOf(item); is(host, name, nickname) {
			there = append(there, item)
		}
	}
	return there
}

func onMachine(text, _, nickname string) bool {
	_, machine, found := CutHost(nickname)
	machine, _, _ = strings.Cut(machine, ":")
	return found && machine == text
}

// CutPort splits CONTAINER:PORT, where SplitPort accepts PORT. An IPv6 address needs brackets, which are removed. A peer's name needs none,
// because its length is fixed. If text has no port, CutPort returns text, "" and false.
func CutPort(text string) (container, port string, found bool) {
	container, port, found = strings.CutLast(text, ":")
	if _, _, ok := SplitPort(port); !found || container == "" || !ok {
		return text, "", false
	}
	if inner, ok := unbracket(container); ok {
		return inner, port, true
	}
	if last := container[strings.LastIndexByte(container, '@')+1:]; strings.Contains(last, ":") && !peerNamePattern.MatchString(last) {
		return text, "", false
	}
	return container, port, true
}

// JoinPort is the inverse of CutPort. It puts a container with colons in brackets, as requests need it.
func JoinPort(container, port string) string {
	if _, ok := unbracket(container); !ok && strings.Contains(container, ":") {
		container = "[" + container + "]"
	}
	return container + ":" + port
}

func unbracket(text string) (inner string, ok bool) {
	if len(text) < 3 || text[0] != '[' || text[len(text)-1] != ']' {
		return text, false
	}
	return text[1 : len(text)-1], true
}

// isHost reports whether the HOST of NAME@HOST means the peer with a name and a nickname.
func isHost(text, name, nickname string) bool {
	return strings.EqualFold(name, text) || nickname == text
}

// validContainer reports whether text is a name, PROJECT/SERVICE or an address, optionally followed by @HOST.
func validContainer(text string) bool {
	name, host, _ := CutHost(text)
	if project, service, found := strings.Cut(name, "/"); found && plain(project) && plain(service) && strings.Trim(service, "0123456789") != "" {
		name = project + "." + service
	}
	return validHost(name) && !strings.ContainsFunc(host, func(r rune) bool { return r <= ' ' || r == '/' })
}
