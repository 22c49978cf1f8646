package lab

import (
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// numbered returns the names prefix1 to prefixN.
func numbered(prefix string, n int) ([]string, error) {
	if n < 0 || n > MaxNodes {
		return nil, fmt.Errorf("a lab has 1 to %d nodes and hosts, not %d", MaxNodes, n)
	}
	names := make([]string, n)
	for i := range names {
		names[i] = prefix + strconv.Itoa(i+1)
	}
	return names, nil
}

var lastNumber = regexp.MustCompile(`^(.*?)(\d+)(\D*)$`)

// successor returns the name with its last number raised by one, or "" if it has none.
func successor(name string) string {
	m := lastNumber.FindStringSubmatch(name)
	if m == nil {
		return ""
	}
	n, _ := strconv.Atoi(m[2]) // a number that is too large has no successor of its own
	return fmt.Sprintf("%s%0*d%s", m[1], len(m[2]), n+1, m[3])
}

// expand yields the names in a comma-separated list, in which n1..n3 stands for n1,n2,n3. It keeps an invalid range as a name.
func expand(list string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for item := range strings.SplitSeq(list, ",") {
			item = strings.Trim(item, " ")
			first, last, isRange := strings.Cut(item, "..")
			run := []string{first}
			for isRange && run[len(run)-1] != last && len(run) <= MaxNodes {
				run = append(run, successor(run[len(run)-1]))
			}
			if len(run) > MaxNodes || last == "" {
				run = []string{item}
			}
			for _, name := range run {
				if !yield(name) {
					return
				}
			}
		}
	}
}

// abridge is the inverse of expand, but omits the end of a long list.
func abridge(names []string) string {
	const most = 4
	var items []string
	for len(names) > 0 && len(items) < most {
		n := 1
		for n < len(names) && names[n] == successor(names[n-1]) {
			n++
		}
		if n < 3 {
			items, names = append(items, names[0]), names[1:]
		} else {
			items, names = append(items, names[0]+".."+names[n-1]), names[n:]
		}
	}
	if len(names) > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(items, ","), len(names))
	}
	return strings.Join(items, ",")
}

func indexOf(nodes []Node, name string) int {
	return slices.IndexFunc(nodes, func(n Node) bool { return n.Name == name })
}

// findNodes returns the indexes of the nodes in a comma-separated list.
func findNodes(nodes []Node, list string) (group []int, err error) {
	for name := range expand(list) {
		i := indexOf(nodes, name)
		if name == "" {
			return nil, fmt.Errorf("a name is missing in %q: write a list without spaces, as in n1,n2", list)
		}
		if i < 0 {
			var hint string
			if name == entrance {
				hint = "; a fault can name " + entrance + " only if the lab publishes a port"
			}
			return nil, fmt.Errorf("the lab has no node %q: it has %s%s", name, summary(nodes), hint)
		}
		group = append(group, i)
	}
	return group, nil
}

// summary lists the names of nodes, and omits the middle of a long list.
func summary(nodes []Node) string {
	var names []string
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	if len(names) > 12 {
		names = slices.Replace(names, 3, len(names)-2, "…")
	}
	return strings.Join(names, ", ")
}
