package cli

import (
	"slices"
	"testing"
)

func TestPluginSettings(t *testing.T) {
	set := map[string]string{"IPALLOC_RANGE": "10.2.0.0/16", "WEAVE_MULTICAST": "off", "EXTRA_ARGS": "--port 7000  --no-fastdp"}
	got := pluginSettings(func(name string) string { return set[name] })
	if want := []string{"--ipalloc-range=10.2.0.0/16", "--no-multicast-route", "--port", "7000", "--no-fastdp"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestPluginWarnings(t *testing.T) {
	set := map[string]string{"WEAVE_MULTICAST": "never", "EXTRA_ARGS": `--nickname "a"`}
	got := pluginWarnings(func(name string) string { return set[name] }, "a note\nWARNING: of launch\n")
	if len(got) != 3 || got[0] != "of launch" {
		t.Errorf("%q", got)
	}
}
