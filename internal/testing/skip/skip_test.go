package skip

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const roleVar = "WEAVE_TEST_ROLE"

// TestMain plays the go command, or a package that executes itself again, for TestReasonsReachTheGoCommand.
func TestMain(m *testing.M) {
	again := func(role string) int {
		cmd := exec.Command(os.Getenv("WEAVE_TEST_SELF"), "-test.run=TestReasons") // its output is discarded, as go test does
		cmd.Env = append(os.Environ(), roleVar+"="+role)
		_ = cmd.Run()
		return cmd.ProcessState.ExitCode()
	}
	switch role, next, _ := strings.Cut(os.Getenv(roleVar), " "); role {
	case "go":
		os.Exit(again(next))
	case "relay":
		os.Exit(Relay(func() int { return again(next) }))
	}
	m.Run()
}

func TestReasonsReachTheGoCommand(t *testing.T) {
	if os.Getenv(roleVar) == "tests" {
		for _, reason := range []string{"no root", "no root", "no TAP"} {
			t.Run(reason, func(t *testing.T) { Because(t, reason) })
		}
		return
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	goCommand := filepath.Join(t.TempDir(), "go")
	if err := os.Symlink(self, goCommand); err != nil {
		t.Fatal(err)
	}
	for _, roles := range []string{"go tests", "go relay tests"} {
		cmd := exec.Command(goCommand)
		cmd.Env = append(os.Environ(), roleVar+"="+roles, "WEAVE_TEST_SELF="+self)
		const want = "skip\tskip\tno root\nskip\tskip\tno TAP\n"
		if got, err := cmd.CombinedOutput(); err != nil || string(got) != want {
			t.Errorf("%s printed %q, %v; want %q", roles, got, err, want)
		}
	}
}
