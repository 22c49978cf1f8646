package discovery

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"weave.example/weave/runtime"
)

// A filter returns the test for one value of its key.
type filter[T any] func(value string) (func(T) bool, error)

// labelKey is the only key whose values must all hold. For the others, one is enough.
const labelKey = "label"

var containerFilters = map[string]filter[*Container]{
	"id":       matching(func(c *Container) []string { return []string{c.ID} }, "^"),
	"name":     matching(func(c *Container) []string { return []string{c.Name, "/" + c.Name} }, ""),
	labelKey:   labelled(func(c *Container) map[string]string { return c.Labels }),
	"status":   among((*Container).state, "created", "restarting", "running", "removing", "paused", "exited", "dead"),
	"health":   among((*Container).check, "starting", "healthy", "unhealthy", noCheck),
	"ancestor": by((*Container).hasImage),
	"expose":   exposing,
	"network": by(func(c *Container, value string) bool {
		return slices.ContainsFunc(c.Interfaces, func(i Interface) bool { return i.Network.is(value) })
	}),
}

var networkFilters = map[string]filter[*Network]{
	"id":     matching(func(n *Network) []string { return []string{n.ID} }, "^"),
	"name":   matching(func(n *Network) []string { return []string{n.Name} }, ""),
	labelKey: labelled(func(n *Network) map[string]string { return n.Labels }),
	"driver": among(func(*Network) string { return networkDriver }),
	"scope":  among(func(*Network) string { return networkScope }),
	"type":   among(func(*Network) string { return "custom" }, "custom", "builtin"),
}

var eventFilters = map[string]filter[event]{
	"type":      among(func(event) string { return eventType }),
	"scope":     among(func(event) string { return "local" }),
	labelKey:    labelled(func(e event) map[string]string { return e.Labels }),
	"image":     by(event.hasImage),
	"container": by(func(e event, value string) bool { return e.Name == value || strings.HasPrefix(e.ID, value) }),
	"event":     by(func(e event, value string) bool { return e.action == value || strings.HasPrefix(e.action, value+":") }),
}

// parseFilters returns the test for the parameter "filters". It refuses a key that it cannot apply.
func parseFilters[T any](text string, known map[string]filter[T]) (func(T) bool, error) {
	given, err := decodeFilters(text)
	if err != nil {
		return nil, err
	}
	var clauses [][]func(T) bool // one test of each must hold
	for _, key := range slices.Sorted(maps.Keys(given)) {
		if known[key] == nil {
			return nil, fmt.Errorf("weave's discovery cannot apply the filter %.40q; it has %s", key, strings.Join(slices.Sorted(maps.Keys(known)), ", "))
		}
		for i, value := range given[key] {
			test, err := known[key](value)
			if err != nil {
				return nil, fmt.Errorf("invalid filter %s=%.80q: %w", key, value, err)
			}
			if i == 0 || key == labelKey {
				clauses = append(clauses, nil)
			}
			clauses[len(clauses)-1] = append(clauses[len(clauses)-1], test)
		}
	}
	return func(one T) bool {
		for _, tests := range clauses {
			if !slices.ContainsFunc(tests, func(test func(T) bool) bool { return test(one) }) {
				return false
			}
		}
		return true
	}, nil
}

// decodeFilters returns the values of each key. Clients send them as lists or as sets.
func decodeFilters(text string) (lists map[string][]string, err error) {
	if text == "" || json.Unmarshal([]byte(text), &lists) == nil {
		return lists, nil
	}
	var sets map[string]map[string]bool
	if json.Unmarshal([]byte(text), &sets) != nil {
		return nil, errors.New(`invalid filters, should be JSON such as {"label":["app=web"]}`)
	}
	lists = map[string][]string{}
	for key, set := range sets {
		lists[key] = slices.Sorted(maps.Keys(set))
	}
	return lists, nil
}

// by returns a filter that accepts any value.
func by[T any](test func(one T, value string) bool) filter[T] {
	return func(value string) (func(T) bool, error) {
		return func(one T) bool { return test(one, value) }, nil
	}
}

// among returns a filter that compares a word. If valid words are given, it refuses others.
func among[T any](word func(T) string, valid ...string) filter[T] {
	return func(value string) (func(T) bool, error) {
		if len(valid) > 0 && !slices.Contains(valid, value) {
			return nil, fmt.Errorf("should be one of %s", strings.Join(valid, ", "))
		}
		return func(one T) bool { return word(one) == value }, nil
	}
}

// matching returns a filter whose values are regular expressions, which it searches for after an anchor.
func matching[T any](texts func(T) []string, anchor string) filter[T] {
	return func(value string) (func(T) bool, error) {
		pattern, err := regexp.Compile(anchor + "(?:" + value + ")")
		if err != nil {
			return nil, errors.New("should be a regular expression")
		}
		return func(one T) bool { return slices.ContainsFunc(texts(one), pattern.MatchString) }, nil
	}
}

// labelled returns a filter for KEY and KEY=VALUE.
func labelled[T any](labels func(T) map[string]string) filter[T] {
	return by(func(one T, value string) bool {
		key, want, exact := strings.Cut(value, "=")
		got, has := labels(one)[key]
		return has && (!exact || got == want)
	})
}

// exposing is the filter for PORT[-PORT][/PROTOCOL].
func exposing(value string) (func(*Container) bool, error) {
	from, to, isRange := strings.Cut(value, "-")
	if !isRange {
		to = from
		from, _, _ = strings.Cut(from, "/")
	}
	first, err := strconv.ParseUint(from, 10, 16)
	last, proto, ok := runtime.ParsePort(to)
	if err != nil || !ok {
		return nil, errors.New("should look like 80, 53/udp or 8000-8080/tcp")
	}
	return func(c *Container) bool {
		return slices.ContainsFunc(c.Exposed, func(text string) bool {
			port, has, _ := runtime.ParsePort(text)
			return has == proto && uint16(first) <= port && port <= last
		})
	}, nil
}

// hasImage reports whether a container's image has a name. A name without a tag stands for all tags. Podman spells out Docker's registry.
func (c *Container) hasImage(name string) bool {
	short := func(name string) string {
		return strings.TrimPrefix(strings.TrimPrefix(name, "docker.io/"), "library/")
	}
	name = short(name)
	own := short(c.Image)
	return own == name || own+":latest" == name || strings.HasPrefix(own, name+":") || strings.HasPrefix(own, name+"@")
}

// is reports whether a word is the network's name, or the start of its ID.
func (n *Network) is(word string) bool { return n.Name == word || strings.HasPrefix(n.ID, word) }
