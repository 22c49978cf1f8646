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

func TestPluginSaysWhoJoins(t *testing.T) {
	for _, c := range []struct {
		name, value string
		want        bool
	}{
		{"WEAVE_PASSWORD", "", false},
		{"WEAVE_PASSWORD", "secret", true},
		{"WEAVE_OPEN", "0", false},
		{"WEAVE_OPEN", "1", true},
		{"EXTRA_ARGS", "--nickname=half-open", false},
		{"EXTRA_ARGS", "--no-dns --password-file=/etc/weave/password", true},
		{"EXTRA_ARGS", "--join invitation", true},
	} {
		set := map[string]string{c.name: c.value}
		if got := saysWhoJoins(func(name string) string { return set[name] }); got != c.want {
			t.Errorf("%s=%s: %v, want %v", c.name, c.value, got, c.want)
		}
	}
}

func TestPluginWarnings(t *testing.T) {
	set := map[string]string{"WEAVE_MULTICAST": "never", "EXTRA_ARGS": `--nickname "a"`}
	got := pluginWarnings(func(name string) string { return set[name] }, "a note\nWARNING: of launch\n")
	if len(got) != 3 || got[0] != "of launch" {
		t.Errorf("%q", got)
	}
}
