package gcm

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// The assembly accesses nothing outside a message, which the test places next to guard pages.
func TestStaysInBounds(t *testing.T) {
	page := os.Getpagesize()
	between := func() []byte {
		all, err := unix.Mmap(-1, 0, 3*page, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = unix.Munmap(all) })
		for _, edge := range [][]byte{all[:page], all[2*page:]} {
			if err := unix.Mprotect(edge, unix.PROT_NONE); err != nil {
				t.Fatal(err)
			}
		}
		return all[page : 2*page : 2*page]
	}
	from, to := between(), between()
	each(t, func(t *testing.T, both maker) {
		c, _ := both([32]byte{1})
		nonce := make([]byte, nonceLen)
		for n := range 700 {
			for _, at := range []struct{ plain, sealed int }{{0, 0}, {page - n, page - n - tagLen}} {
				sealed := c.Seal(to[at.sealed:at.sealed], nonce, from[at.plain:][:n], nil)
				copy(from[at.sealed:], sealed)
				got, err := c.Open(to[at.plain:at.plain], nonce, from[at.sealed:][:n+tagLen], nil)
				if err != nil || !bytes.Equal(got, make([]byte, n)) {
					t.Fatalf("%d bytes at %d: %v", n, at.plain, err)
				}
				clear(from)
			}
		}
	})
}

// The running time depends only on the length. Key and data stay in vector registers and never reach a general register, flag or mask, so
// no branch or address depends on them. General registers hold only arguments and the nonce, which is public.
func TestTimingDependsOnLengthsOnly(t *testing.T) {
	files, err := filepath.Glob("*.s")
	if err != nil || len(files) != 3 {
		t.Fatal(files, err)
	}
	vector := regexp.MustCompile(`^V[A-Z0-9.]+$`)
	leaks := regexp.MustCompile(`^V(P?TEST|P?MOVMSK|PEXTR|PCMP|CMP|U?COMIS|P?GATHER|P?SCATTER|PMOV.*2M|CVT)`)
	toGeneral := regexp.MustCompile(`, *(AX|BX|CX|DX|SI|DI|R[0-9]+|K[0-7])$`)
	loads := regexp.MustCompile(`\((AX|BX|CX|DX|SI|DI|R[0-9]+)\)`)
	for _, file := range files {
		code, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		seen := 0
		for i, line := range strings.Split(string(code), "\n") {
			text, _, _ := strings.Cut(line, "//")
			text = strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(text), "\\"))
			op, args, _ := strings.Cut(text, " ")
			if strings.HasPrefix(op, "#") || strings.Contains(op, "(") { // a macro, whose instructions stand where it is defined
				continue
			}
			seen++
			switch {
			case vector.MatchString(op) && (leaks.MatchString(op) || toGeneral.MatchString(args)):
				t.Errorf("%s:%d: %s: data may get out of the vectors", file, i+1, text)
			case strings.HasPrefix(op, "LEA") || vector.MatchString(op):
			case loads.MatchString(args) && !strings.Contains(args, "(R11)"):
				t.Errorf("%s:%d: %s: loads what may be data", file, i+1, text)
			}
		}
		if seen < 50 {
			t.Errorf("%s has %d instructions", file, seen)
		}
	}
}
