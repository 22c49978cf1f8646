package control

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestGreetingHoweverSplit(t *testing.T) {
	for text, want := range map[string]string{
		"SSH-2.0-OpenSSH_9.9\r\n": `it said "SSH-2.0-OpenSSH_"`,
		"220 hi\r\nmore":          `it said "220 hi\r\n"`,
		"no":                      `it said "no"`,
		"weave\x01\x02":           "Weave Net",
		string(preface{min: 7, max: 9}.append(nil)): "the other 7..9",
	} {
		for name, r := range map[string]io.Reader{"at once": strings.NewReader(text), "by bytes": iotest.OneByteReader(strings.NewReader(text))} {
			h := handshake{ours: preface{min: 1, max: 1}, rw: struct {
				io.Reader
				io.Writer
			}{r, io.Discard}}
			if _, err := h.dial(); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%q %s: got %v, want %s", text, name, err, want)
			}
		}
	}
}

func TestFramesHoweverSplit(t *testing.T) {
	out := half{cs: cipher(1), rekey: 2}
	first, _ := out.seal(nil, []byte("one"))
	both, _ := out.seal(first, []byte("two"))
	text := string(both)
	for name, r := range map[string]io.Reader{"at once": strings.NewReader(text), "by bytes": iotest.OneByteReader(strings.NewReader(text))} {
		in := half{cs: cipher(1), rekey: 2}
		for _, want := range []string{"one", "two"} {
			if got, _, err := in.open(r); err != nil || string(got) != want {
				t.Errorf("%s: got %q, %v; want %q", name, got, err, want)
			}
		}
	}
}
