package lab

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"weave.example/weave/internal/util/spelling"
)

// A Topology is the content of a topology file.
type Topology struct {
	Nodes, Hosts Names
	Seed         *uint64
	Faults       []Entry // command lines, without "weave lab"
	Test         Command
	FailOnCrash  bool
	Warnings     []string // about lines that may not mean what their author meant

	nat    []natEntry
	setups []setupEntry
}

// Names is a number of nodes, or a list of their names.
type Names struct {
	Count int
	List  []Entry
}

// An Entry is a text of a topology.
type Entry struct {
	Text  string
	Place string // the file, line and key that it is from; "" for an option
}

// Errorf returns an error about the entry that starts with its place.
func (e Entry) Errorf(format string, args ...any) error {
	reason := fmt.Sprintf(format, args...)
	if e.Place == "" {
		return errors.New(reason)
	}
	return errors.New(e.Place + ": " + spelling.Explain(reason, e.Text))
}

// A natEntry puts the nodes in a comma-separated list behind routers.
type natEntry struct {
	Entry
	kind NAT
}

var topologyKeys = []string{"nodes", "hosts", "nat", "seed", "faults", "on-crash", "test"}

const exampleTopology = `  nodes:
    a,b,c:
      command: ./server --data $WEAVE_LAB_DATA
      ready: curl -fs http://localhost
    db: {image: postgres, env: {POSTGRES_PASSWORD: secret}}
  hosts: 2
  nat: {h2: cone}
  seed: 7
  on-crash: fail
  faults:
    - link a b --delay 40ms
  test: |
    weave lab cut a
    ./check.sh`

// ParseTopology parses the text of a topology file, which is YAML or JSON. Its errors, and those of Config, name the file and the line.
func ParseTopology(file, text string) (Topology, error) {
	var t Topology
	d := newDocument(file, text)
	err := t.parse(d)
	t.Warnings = slices.Compact(d.warnings) // nodes can share a script
	if at, ok := errors.AsType[lineError](err); ok {
		if why := spelling.Lookalike(d.uncommented(at.line)); why != "" {
			err = fmt.Errorf("%w\n%s", err, why)
		}
		err = fmt.Errorf("%s: %w\nA topology file looks like this:\n%s", file, err, exampleTopology)
	}
	return t, err
}

func (t *Topology) parse(d *document) error {
	root, err := d.parse()
	switch {
	case err != nil:
		return err
	case root == nil:
		return nil
	case root.pairs == nil:
		return lineError{root.line, "a line should have a key, a colon, a space and a value"}
	}
	for _, p := range root.pairs {
		switch s, key := (section{d, p}), p.key; {
		case isExtension(key):
		case !slices.Contains(topologyKeys, key.text):
			err = unknownKey(key, topologyKeys)
		case s.value == nil && key.text == "on-crash":
			err = s.missing()
		case s.value == nil && key.text == "test":
			d.warn(s.missing())
		case s.value == nil:
		case key.text == "nodes":
			t.Nodes, err = t.names(s)
		case key.text == "hosts":
			t.Hosts, err = t.names(s)
		case key.text == "nat":
			t.nat, err = s.nat()
		case key.text == "seed":
			t.Seed, err = s.seed()
		case key.text == "faults":
			t.Faults, err = s.entries(`a list of lines such as "- cut a b"`)
		case key.text == "on-crash":
			if t.FailOnCrash = s.value.text == "fail"; !t.FailOnCrash && s.value.text != "warn" {
				err = s.invalid(s.value, "fail or warn")
			}
		case key.text == "test":
			t.Test, err = s.assertion()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// composeKeys has what replaces the keys of a Compose file.
var composeKeys = map[string]string{
	"version":     "a topology is no Compose file, and has no version",
	"services":    "a topology is no Compose file: list the nodes under nodes",
	"environment": "write env",
	"healthcheck": "write its command after ready",
	"entrypoint":  "a command that is a script replaces the image's entry point",
	"build":       "run 'podman build' first, and name the image",
	"expose":      "nodes and the test reach all ports of each other",
	"depends_on":  "all programs start together: let the command wait in a loop",
	"volumes":     "an image's node has the working directory at " + workDir + ", and --dir keeps its volumes and $" + EnvData,
}

// isExtension reports whether a key is the author's own. As in a Compose file, it is ignored, and can hold anchors.
func isExtension(key *value) bool { return strings.HasPrefix(key.text, "x-") }

func unknownKey(key *value, known []string) error {
	advice := cmp.Or(composeKeys[key.text], spelling.Advice(spelling.Plain(key.text), known))
	if slices.Contains(topologyKeys, key.text) {
		advice = "it applies to the whole lab, so do not indent it"
	} else if slices.Contains(setupKeys, key.text) {
		advice = "it applies to a node, so indent it below the node's name"
	}
	return lineError{key.line, fmt.Sprintf("unknown key %s: %s", key.text, advice)}
}

// A section is a key of a topology file with its value.
type section struct {
	*document
	pair
}

func (s section) entry(v *value) Entry {
	return Entry{v.text, fmt.Sprintf("%s: line %d: %s", s.file, v.line, s.key.text)}
}

// invalid returns the error for a part of the value that is not what it should be.
func (s section) invalid(v *value, should string) error {
	if v.isScalar() {
		should += fmt.Sprintf(", not %q", v.text)
	}
	return lineError{v.line, s.key.text + " should be " + should}
}

// missing returns the error for a key without a value.
func (s section) missing() error {
	return lineError{s.key.line, s.key.text + " has no value: add one, or remove the line"}
}

// entries reads a list of scalars.
func (s section) entries(should string) (list []Entry, err error) {
	if s.value.list == nil {
		return nil, s.invalid(s.value, should)
	}
	for i, item := range s.value.list {
		switch {
		case item == nil:
			return nil, lineError{s.key.line, fmt.Sprintf("item %d of %s is empty: remove it", i+1, s.key.text)}
		case !item.isScalar():
			return nil, s.invalid(item, should+", with quotes around an item that has brackets, or a colon and a space")
		}
		list = append(list, s.entry(item))
	}
	return list, nil
}

// names reads the nodes or the hosts.
func (t *Topology) names(s section) (n Names, err error) {
	if s.value.pairs != nil {
		setups, err := s.setups()
		for _, e := range setups {
			n.List = append(n.List, e.Entry)
		}
		t.setups = append(t.setups, setups...)
		return n, err
	}
	should := fmt.Sprintf("a number up to %d, or a list of names such as [a, b, c]", MaxNodes)
	if n.Count, err = strconv.Atoi(s.value.text); err != nil {
		n.List, err = s.entries(should)
		return Names{List: n.List}, err
	}
	if n.Count < 0 || n.Count > MaxNodes {
		return n, s.invalid(s.value, should)
	}
	return n, nil
}

func (s section) seed() (*uint64, error) {
	seed, err := strconv.ParseUint(s.value.text, 0, 64)
	if err != nil {
		return nil, s.invalid(s.value, "a whole number from 0")
	}
	return &seed, nil
}

func (s section) nat() (list []natEntry, err error) {
	const should = "a kind for each node, such as {h2: cone, h3: symmetric}"
	if s.value.pairs == nil {
		return nil, s.invalid(s.value, should)
	}
	for _, p := range s.value.pairs {
		if !p.value.isScalar() {
			return nil, s.invalid(p.key, should)
		}
		list = append(list, natEntry{s.entry(p.key), NAT(p.value.text)})
	}
	return list, nil
}

// Config returns a lab with the topology's nodes and hosts.
func (t Topology) Config() (Config, error) {
	c := Config{Setups: map[string]Setup{}, FailOnCrash: t.FailOnCrash}
	for _, kind := range []struct {
		Names
		prefix string
		host   bool
	}{{t.Nodes, "n", false}, {t.Hosts, "h", true}} {
		names, err := numbered(kind.prefix, kind.Count)
		if err != nil {
			return c, err
		}
		for _, name := range names {
			c.Nodes = append(c.Nodes, Node{Name: name, Host: kind.host})
		}
		for _, e := range kind.List {
			for name := range expand(e.Text) {
				if len(c.Nodes) >= MaxNodes {
					return c, e.Errorf("a lab has 1 to %d nodes and hosts, and %s is one more", MaxNodes, name)
				}
				c.Nodes = append(c.Nodes, Node{Name: name, Host: kind.host})
			}
		}
	}
	for _, e := range slices.Concat(t.Nodes.List, t.Hosts.List) {
		for name := range expand(e.Text) {
			if err := c.checkName(name); err != nil {
				return c, e.Errorf("%v", err)
			}
		}
	}
	for _, e := range t.setups {
		group, err := findNodes(c.Nodes, e.Text)
		if err != nil {
			return c, e.Errorf("--nodes or --hosts has replaced the file's names, so %v", err)
		}
		for _, i := range group {
			if c.Nodes[i].Host && e.Image != "" {
				return c, e.Errorf("a host runs this machine's weave, and cannot have an image: list it under nodes")
			}
			c.Setups[c.Nodes[i].Name] = e.Setup
		}
	}
	for _, e := range t.nat {
		if err := c.SetNAT(e.Text, e.kind); err != nil {
			return c, e.Errorf("%v", err)
		}
	}
	for _, e := range t.setups {
		for _, port := range e.ports {
			if err := c.Publish(e.Text, port.Text); err != nil {
				return c, port.Errorf("%v", err)
			}
		}
	}
	return c, nil
}
