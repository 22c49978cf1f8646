package lab

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"weave.example/weave/stack/faults"
)

func TestFaultSelectsLinks(t *testing.T) {
	nodes := Config{Nodes: []Node{{Name: "a"}, {Name: "b"}, {Name: "c"}}}.all()
	for _, c := range []struct {
		cut, oneWay  bool
		groups, want string // t stands for the tester
	}{
		{true, false, "a b", "ab ba"},
		{true, true, "a b", "ab"},
		{true, false, "a", "ab ac ba ca"},
		{true, true, "b", "ba bc"},
		{true, false, "a,b c", "ac bc ca cb"},
		{true, true, "c b a", "cb ca ba"},
		{true, false, "a tester", "at ta"},
		{true, false, "", "ab ac ba bc ca cb"},
		{false, true, "a", "ab ac at"},
		{false, false, "", "ab ac at ba bc bt ca cb ct ta tb tc"},
		{true, false, "a,b b", "b is named twice: a node can be on one side only"},
		{true, false, "a,b,c", "no node is left on the other side of a,b,c: separate the sides by a space"},
		{true, false, "a host", `the lab has no node "host": it has a, b, c, tester; a fault can name host only if the lab publishes a port`},
		{true, false, "a d", `the lab has no node "d": it has a, b, c, tester`},
	} {
		changes, err := Fault{Groups: strings.Fields(c.groups), OneWay: c.oneWay, Cut: &c.cut}.changes(nodes, faults.NewSwitch(len(nodes), 0, nil))
		var got []string
		for _, change := range changes {
			got = append(got, nodes[change.From].Name[:1]+nodes[change.To].Name[:1])
		}
		if err != nil {
			got = []string{err.Error()}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestFaultKeepsOtherSettings(t *testing.T) {
	old := faults.Faults{Cut: true, Delay: 40, Jitter: 5, Loss: 0.1}
	for _, c := range []struct {
		fault Fault
		want  faults.Faults
	}{
		{Fault{Rate: new(int64(9))}, faults.Faults{Cut: true, Delay: 40, Jitter: 5, Loss: 0.1, Rate: 9}},
		{Fault{Cut: new(false)}, faults.Faults{Delay: 40, Jitter: 5, Loss: 0.1}},
		{Fault{Clear: true, Delay: new(time.Duration(1))}, faults.Faults{Cut: true, Delay: 1}},
	} {
		if got, err := c.fault.appliedTo(old); got != c.want || err != nil {
			t.Errorf("got %+v, %v, want %+v", got, err, c.want)
		}
	}
}

func TestParseValues(t *testing.T) {
	show := func(value any, err error) string {
		if err != nil {
			return "invalid"
		}
		return fmt.Sprint(value)
	}
	for text, want := range map[string]string{
		"20mbit": "20000000", "1.5Mbit/s": "1500000", "64kbit": "64000", "1gbit": "1000000000", "0": "0",
		"20": "invalid", "20mbps": "invalid", "-1mbit": "invalid", "1bit": "invalid", "1..mbit": "invalid", "": "invalid",
	} {
		if got := show(ParseRate(text)); got != want {
			t.Errorf("rate %q: %s, want %s", text, got, want)
		}
	}
	for text, want := range map[string]string{"1%": "0.01", "100%": "1", "0": "0", "0.1": "invalid", "101%": "invalid", "-1%": "invalid", "NaN%": "invalid"} {
		if got := show(ParsePercent(text)); got != want {
			t.Errorf("loss %q: %s, want %s", text, got, want)
		}
	}
	for text, want := range map[string]string{"40ms": "40ms", "0": "0s", "40": "invalid", "-1s": "invalid", "25h": "invalid", "1d": "24h0m0s"} {
		if got := show(ParseTime(text)); got != want {
			t.Errorf("time %q: %s, want %s", text, got, want)
		}
	}
}
