package gcm

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"testing"

	"golang.org/x/sys/cpu"

	"weave.example/weave/internal/testing/skip"
)

// emulatedVar is set in the environment of the binary that runEmulated builds.
const emulatedVar = "WEAVE_TEST_GCM_EMULATED"

var emulated = os.Getenv(emulatedVar) != ""

//go:embed testdata/lanes.h
var laneMacros string

// laneParameters holds the definitions that laneMacros needs, by file. keys_amd64.s has only 128-bit instructions and runs unchanged.
var laneParameters = map[string]string{
	"narrow_amd64.s": "#define MOVE VMOVDQU\n#define WHOLE0 Y0\n#define LANES TWO_LANES\n",
	"wide_amd64.s":   "#define MOVE VMOVDQU64\n#define WHOLE0 Z0\n#define LANES FOUR_LANES\n",
}

var (
	dropped            = regexp.MustCompile(`//.*|#include "textflag.h"`) // laneMacros includes that file
	missingInstruction = regexp.MustCompile(`\b(VAESENC|VAESENCLAST|VPCLMULQDQ)[ \t]+([^;\\\n]+)`)
)

// TestMain leaves the tests to a second binary if VAES and VPCLMULQDQ must be emulated.
func TestMain(m *testing.M) {
	switch {
	case emulated:
		hasNarrow = true
		hasWide = hasAVX512
	case !hasNarrow && cpu.X86.HasAES && cpu.X86.HasPCLMULQDQ && cpu.X86.HasAVX2:
		os.Exit(skip.Relay(func() int {
			if err := runEmulated(); err != nil {
				fmt.Fprintln(os.Stderr, "test with emulated VAES:", err)
				return 1
			}
			return 0
		}))
	}
	if !hasWide {
		skip.Note("wide_amd64.s is not tested: it needs a processor with AVX-512")
	}
	m.Run()
}

// runEmulated builds the tests with emulated instructions, and runs them with the arguments and the output of this process.
func runEmulated() error {
	dir, err := os.MkdirTemp("", "weave-gcm-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	overlay, err := writeOverlay(dir)
	if err != nil {
		return fmt.Errorf("write the overlay: %w", err)
	}
	binary := filepath.Join(dir, "gcm.test")
	build := exec.Command("go", "test", "-c", "-vet=off", "-overlay", overlay, "-o", binary)
	if mode := testing.CoverMode(); mode != "" {
		build.Args = append(build.Args, "-covermode", mode)
	}
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build: %w\n%s", err, out)
	}
	tests := exec.Command(binary, os.Args[1:]...)
	tests.Env = append(os.Environ(), emulatedVar+"=1")
	tests.Stdout = os.Stdout
	tests.Stderr = os.Stderr
	tests.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return tests.Run()
}

// writeOverlay writes the assembly with emulated instructions to dir, and returns the file for the go command's -overlay flag.
func writeOverlay(dir string) (string, error) {
	replace := map[string]string{}
	for file, parameters := range laneParameters {
		code, err := os.ReadFile(file)
		if err != nil {
			return "", err
		}
		code = dropped.ReplaceAll(code, nil)
		code = missingInstruction.ReplaceAll(code, []byte("EMULATE_${1}(${2})"))
		header := fmt.Appendf(nil, "%s%s#line 1 %q\n", parameters, laneMacros, file)
		replace[file] = filepath.Join(dir, file)
		if err := os.WriteFile(replace[file], slices.Concat(header, code), 0o600); err != nil {
			return "", err
		}
	}
	text, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(dir, "overlay.json")
	return overlay, os.WriteFile(overlay, text, 0o600)
}
