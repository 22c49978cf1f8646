package main

import (
	"os"
	"testing"

	"weave.example/weave/runtime/sandbox"
)

// The packages bring the profile that weave check recommends.
func TestPackagedAppArmorProfile(t *testing.T) {
	text, err := os.ReadFile("../../packaging/apparmor-profile")
	if want := sandbox.Profile("@bindir@/weave"); err != nil || string(text) != want {
		t.Errorf("packaging/apparmor-profile (%v) is\n%s\nwant\n%s", err, text, want)
	}
}
