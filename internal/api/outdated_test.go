package api

import "testing"

func TestIsOutdated(t *testing.T) {
	for version, want := range map[string]bool{
		"0.1.0-dev": true, "0.5.0": true, "0.5.9+abc": true,
		"0.6.0": false, "0.10.0": false, "1.0.0": false, Version: false, "": false, "nightly": false,
	} {
		if got := IsOutdated(version); got != want {
			t.Errorf("IsOutdated(%q) = %v", version, got)
		}
	}
}
