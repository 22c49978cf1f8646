package runtime

import "testing"

func TestSingleLabel(t *testing.T) {
	for text, want := range map[string]bool{"true": true, "": true, "ture": true, "False": false, "0": false} {
		c := Container{Labels: map[string]string{LabelSingle: text}}
		if got, given := c.Single(); got != want || !given || (len(IgnoredSettings(c, false)) > 0) != (text == "ture") {
			t.Errorf("%q: got %v and %q", text, got, IgnoredSettings(c, false))
		}
	}
}

func TestServiceOfContainer(t *testing.T) {
	of := func(oneOff string, aliases ...string) Container {
		return Container{Name: "x", Aliases: aliases, Labels: map[string]string{labelProject: "shop", labelService: "db", labelOneOff: oneOff}}
	}
	for _, c := range []struct {
		Container
		want string
	}{{Container{Name: "DB"}, "db"}, {of("False"), "shop/db"}, {of("True"), ""}, {of("True", "db"), "shop/db"}} {
		if got := c.Service(); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
