package launch

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// launched returns directories with a saved launch.
func launched(t *testing.T) Dirs {
	t.Helper()
	d := Dirs{State: t.TempDir(), Run: t.TempDir()}
	if err := errors.Join(os.WriteFile(filepath.Join(d.State, stateFile), nil, 0o600), d.Save(Saved{Instance: "old"}, false)); err != nil {
		t.Fatal(err)
	}
	return d
}

func TestUnsavedLaunch(t *testing.T) {
	for name, c := range map[string]struct {
		then     func(d *Dirs) error
		instance string
		marked   bool
	}{
		"a restart":                 {func(*Dirs) error { return nil }, "new", true},
		"a stop":                    {func(d *Dirs) error { return d.unmark() }, "new", false},
		"a reboot":                  {func(d *Dirs) error { return os.RemoveAll(d.Run) }, "old", false},
		"a reboot after the repair": {func(d *Dirs) error { d.saveAtExit(); return os.RemoveAll(d.Run) }, "new", true},
		"another launch":            {func(d *Dirs) error { return d.Save(Saved{Instance: "next"}, false) }, "next", false},
		"a launch elsewhere":        {func(d *Dirs) error { return d.writeOptions(Saved{Instance: "next"}) }, "next", false},
		"another state directory":   {func(d *Dirs) error { d.State = launched(t).State; return nil }, "old", false},
	} {
		d := launched(t)
		if err := errors.Join(d.writeUnsaved(Saved{Instance: "new"}, true), c.then(&d)); err != nil {
			t.Fatal(err)
		}
		if last, err := d.LastLaunch(); err != nil || last.Instance != c.instance || d.Marked() != c.marked {
			t.Errorf("after %s: %+v, marked %t, %v", name, last, d.Marked(), err)
		}
	}
}

func TestEmptiedOptionsAreRefused(t *testing.T) {
	d := launched(t)
	if err := os.Truncate(d.optionsPath(), 0); err != nil {
		t.Fatal(err)
	}
	if last, err := d.LastLaunch(); err == nil {
		t.Errorf("got %+v", last)
	}
}
