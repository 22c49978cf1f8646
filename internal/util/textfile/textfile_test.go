package textfile

import (
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"
)

const mark = "\ufeff"

// utf16le encodes text in UTF-16LE, which Windows calls "Unicode".
func utf16le(text string) string {
	var b strings.Builder
	for _, u := range utf16.Encode([]rune(text)) {
		b.Write([]byte{byte(u), byte(u >> 8)})
	}
	return b.String()
}

// All encodings and line endings decode to the same text.
func TestDecode(t *testing.T) {
	const want = "one – ½\ntwo\n\nthree 𝄞"
	windows := strings.ReplaceAll(want, "\n", "\r\n")
	for name, raw := range map[string]string{
		"utf-8": want, "mark": mark + want, "crlf": windows, "cr": strings.ReplaceAll(want, "\n", "\r"),
		"utf-16": utf16le(mark + windows), "big endian": bigEndian(utf16le(mark + want)), "mark, crlf": mark + windows,
	} {
		if got, err := Decode([]byte(raw)); got != want || err != nil {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
	if got, err := Decode(nil); got != "" || err != nil {
		t.Errorf("nothing: %q, %v", got, err)
	}
}

func bigEndian(text string) string {
	b := []byte(text)
	for i := 0; i+1 < len(b); i += 2 {
		b[i], b[i+1] = b[i+1], b[i]
	}
	return string(b)
}

// Decode does not guess at invalid text.
func TestDecodeRefuses(t *testing.T) {
	for raw, want := range map[string]string{
		"one\r\ntwo\r\nB\xfcro\r\n":     "line 3 is not in UTF-8",
		mark + "B\xfcro":                "line 1 is not in UTF-8",
		"one\x00\x00two":                "NUL bytes",
		utf16le("one"):                  "UTF-16 without a byte order mark",
		bigEndian(utf16le("one")):       "UTF-16 without a byte order mark",
		"\xff\xfe\x00\x00o\x00\x00\x00": "NUL bytes", // UTF-32
	} {
		got, err := Decode([]byte(raw))
		if got != "" || err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "save") {
			t.Errorf("%q: %q, %v; want %q", raw, got, err, want)
		}
	}
}

func TestLenientKeepsInvalidBytes(t *testing.T) {
	if got, want := Lenient([]byte(mark+"# B\xfcro\r\none\r\n")), "# B\xfcro\none\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPEM(t *testing.T) {
	block := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: []byte("some bytes")})
	path := filepath.Join(t.TempDir(), "ca.pem")
	for name, raw := range map[string]string{"mark": mark + string(block), "utf-16": utf16le(mark + string(block)), "latin-1": "# B\xfcro\n" + string(block)} {
		if err := os.WriteFile(path, []byte(raw), 0o600); err != nil {
			t.Fatal(err)
		}
		text, err := PEM(path)
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := pem.Decode(text); got == nil || string(got.Bytes) != "some bytes" {
			t.Errorf("%s: no certificate in %q", name, text)
		}
	}
}

func TestRewrite(t *testing.T) {
	path := filepath.Join(t.TempDir(), "hosts")
	was := "127.0.0.1 localhost\n"
	if err := os.WriteFile(path, []byte(was), 0o644); err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for _, text := range []string{was + "10.0.0.1 a\n", "short\n", strings.Repeat("long\n", 5000), ""} {
		if err := Rewrite(f, was, text); err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(path); string(got) != text || err != nil { // the file is the same one
			t.Errorf("%d bytes instead of %d: %v", len(got), len(text), err)
		}
		was = text
	}
}
