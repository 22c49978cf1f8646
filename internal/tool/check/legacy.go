package check

import (
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// readLegacy reads the rules of the legacy iptables backend. It uses iptables-save, which unlike iptables -L loads no module.
func readLegacy(ctx context.Context) []table {
	var tables []table
	for _, program := range []string{"iptables", "ip6tables"} {
		for _, name := range []string{program + "-legacy", program} { // older distributions have only the second
			text, err := exec.CommandContext(ctx, name+"-save").Output()
			if first, _, _ := strings.Cut(string(text), "\n"); err == nil && !strings.Contains(first, "nf_tables") {
				tables = append(tables, parseSaved(name, string(text))...)
				break
			}
		}
	}
	return tables
}

// savedWord matches one word of iptables-save, which quotes comments and prefixes.
var savedWord = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|\S+`)

// parseSaved parses the output of iptables-save or ip6tables-save.
func parseSaved(program, text string) []table {
	var tables []table
	ipv6 := strings.HasPrefix(program, "ip6")
	for line := range strings.Lines(text) {
		words := savedWord.FindAllString(line, -1)
		if name, ok := strings.CutPrefix(strings.TrimSpace(line), "*"); ok {
			tables = append(tables, table{name: program + ", table " + name, ipv4: !ipv6, ipv6: ipv6, chains: map[string][]rule{}})
		}
		if len(tables) == 0 || len(words) < 2 {
			continue
		}
		t := &tables[len(tables)-1]
		if name, ok := strings.CutPrefix(words[0], ":"); ok && words[1] != "-" && name != "FORWARD" {
			t.hooks = append(t.hooks, hook{name, words[1] == "DROP"})
		}
		if chain := words[1]; words[0] == "-A" {
			t.chains[chain] = append(t.chains[chain], rule{
				name:   fmt.Sprintf("rule %d", len(t.chains[chain])+1),
				decide: func(p packet) []decision { return []decision{decideSaved(words[2:], p)} },
			})
		}
	}
	return tables
}

var savedVerdicts = map[string]verdict{"ACCEPT": accept, "DROP": drop, "REJECT": drop, "RETURN": leave}

// decideSaved evaluates the options of one rule.
func decideSaved(words []string, p packet) decision {
	d := decision{match: always}
	for i, option := range words {
		if !strings.HasPrefix(option, "-") || i > 0 && words[i-1] == "--comment" {
			continue
		}
		args := slices.Concat(words[i+1:min(i+3, len(words))], []string{"", ""})
		switch option {
		case "-j": // a jump to a target that is not a chain, such as LOG, returns at once
			d.verdict, d.target = cmp.Or(savedVerdicts[args[0]], jump), args[0]
			return d
		case "-g":
			d.verdict, d.target = goTo, args[0]
			return d
		}
		m, byPort := matchOption(option, args, p)
		d.require(m.invertedIf(i > 0 && words[i-1] == "!"), byPort)
	}
	return d
}

// matchOption evaluates one option. args starts with its arguments.
func matchOption(option string, args []string, p packet) (m match, byPort bool) {
	list := strings.Split(args[0], ",")
	switch option {
	case "-m", "--comment":
		return always, false
	case "-p":
		return matchIf(args[0] == "tcp" && p.tcp() || args[0] == "udp" && !p.tcp()), false
	case "-i", "-o":
		if args[0] == "lo" {
			return never, false
		}
	case "--dport", "--dports", "--ports":
		return matchIf(slices.ContainsFunc(list, func(ports string) bool { return inRange(ports, p.port) })), true
	case "--state", "--ctstate":
		return matchIf(slices.Contains(list, "NEW")), false
	case "--tcp-flags":
		return matchIf(args[1] == "SYN" || args[1] == "NONE" && !slices.Contains(list, "SYN")), false
	}
	return maybe, false
}

// inRange reports whether port matches ports, which is "PORT" or "FIRST:LAST".
func inRange(ports string, port uint16) bool {
	first, last, _ := strings.Cut(ports, ":")
	from, err := strconv.Atoi(first)
	to, err2 := strconv.Atoi(cmp.Or(last, first))
	return err == nil && err2 == nil && from <= int(port) && int(port) <= to
}
