package lab

import (
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Lists and env get each node's own values of the lab's variables. Scripts and other variables are left to a shell.
func TestExpanded(t *testing.T) {
	const text = "$WEAVE_LAB_NODE ${WEAVE_LAB_NODE}x $WEAVE_LAB_NODES $WEAVE_LAB_DATA/pg $WEAVE_LAB_NODEx $HOME"
	shared := Setup{Private: true, Env: []string{text}, Command: Command{Args: []string{text}}, Ready: Command{Script: text}}
	c := Config{Nodes: []Node{{Name: "a"}, {Name: "b"}}, Setups: map[string]Setup{"a": shared, "b": shared}}
	for _, n := range []string{"a", "b"} {
		got, want := shared.expanded(c.variables(n)), n+" "+n+"x a b /run/data/pg $WEAVE_LAB_NODEx $HOME"
		if got.Env[0] != want || got.Command.Args[0] != want || got.Ready.Script != text || got.Ready.Args != nil {
			t.Errorf("%s has %+v, want %q", n, got, want)
		}
	}
}

func TestVolumePaths(t *testing.T) {
	img := image{Volumes: map[string]struct{}{"/": {}, "/a/": {}, "a": {}, "/a-b": {}, "/a/b": {}, "/../../c": {}}}
	if got, want := img.volumePaths(), []string{"/a", "/a-b", "/c"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A crash long after a signal, or after a request to reload, is not taken for the signal's effect.
func TestFaulted(t *testing.T) {
	var r run
	now := time.Now()
	if r.faulted(1, now) {
		t.Error("a run without a signal counts as faulted")
	}
	r.signalled.Store(&signalled{unix.SIGHUP, now})
	if !r.faulted(129, now) || r.faulted(139, now) {
		t.Error("HUP should explain only a death by HUP")
	}
	r.signalled.Store(&signalled{unix.SIGTERM, now})
	if !r.faulted(1, now.Add(signalTimeout)) || r.faulted(1, now.Add(time.Minute)) {
		t.Errorf("a signal should explain an end after %v, and none after a minute", signalTimeout)
	}
}
