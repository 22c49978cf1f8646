package lab

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
)

const (
	// binaryVar names the weave binary to use. If it is unset, the lab builds one.
	binaryVar    = "WEAVE_BIN"
	binaryErrVar = "WEAVE_LAB_BIN_ERROR"
	// raceVar, if set to 1, builds that binary with the race detector, which needs a C compiler. Race reports go to the daemon's log, where
	// Lab.Close finds them.
	raceVar = "WEAVE_LAB_RACE"
)

// Binary returns the path of the weave binary under test.
func Binary() (string, error) {
	if why := os.Getenv(binaryErrVar); why != "" {
		return "", errors.New(why)
	}
	if p := os.Getenv(binaryVar); p != "" {
		return p, nil
	}
	return "", fmt.Errorf("no weave binary: %s is not set", binaryVar)
}

// ensureBinary builds weave unless WEAVE_BIN is set. It must run before the lab enters its namespaces, which have no network to fetch
// modules from.
func ensureBinary() (cleanup func(), err error) {
	nothing := func() {}
	if p := os.Getenv(binaryVar); p != "" {
		abs, err := filepath.Abs(p)
		if err != nil {
			return nothing, err
		}
		return nothing, os.Setenv(binaryVar, abs)
	}
	dir, err := os.MkdirTemp("", "weave-bin-")
	if err != nil {
		return nothing, err
	}
	cleanup = func() { _ = os.RemoveAll(dir) }
	out := filepath.Join(dir, "weave")
	args := []string{"build", "-trimpath", "-o", out}
	cgo := "CGO_ENABLED=0"
	if os.Getenv(raceVar) == "1" {
		args, cgo = append(args, "-race"), "CGO_ENABLED=1"
	}
	module := strings.TrimSuffix(reflect.TypeFor[Host]().PkgPath(), "/netns-tests/lab")
	cmd := exec.Command("go", append(args, module+"/cmd/weave")...)
	cmd.Env = append(os.Environ(), cgo)
	if text, err := cmd.CombinedOutput(); err != nil {
		return cleanup, fmt.Errorf("build weave: %w\n%s", err, text)
	}
	return cleanup, os.Setenv(binaryVar, out)
}
