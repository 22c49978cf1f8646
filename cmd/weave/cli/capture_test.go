package cli

import (
	"bytes"
	"encoding/binary"
	"errors"
	"strings"
	"testing"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/view/console"
	"weave.example/weave/internal/view/console/consoletest"
)

func TestCaptureRefusesATerminal(t *testing.T) {
	_, program := consoletest.Terminal(t)
	t.Setenv("WEAVE_STATE_DIR", t.TempDir())
	t.Setenv("WEAVE_RUN_DIR", t.TempDir())
	var stderr strings.Builder
	inv := testInvocation(program, &stderr)
	if code := inv.run(t.Context(), []string{"capture", "web", "-w", "-"}); code != console.CodeFailed || !strings.Contains(stderr.String(), "add -w FILE") {
		t.Errorf("exit code %d: %s", code, &stderr)
	}
}

// A file stays within its size and consists of whole blocks, however the capture ends.
func TestCaptureFileIsComplete(t *testing.T) {
	for size := int64(1000); size < 3000; size += 37 {
		var out bytes.Buffer
		f := &captureFile{maxSize: size, out: &out, say: func(string) {}}
		err := f.add(api.CaptureEvent{Opened: &api.CapturedInterface{Name: "web\x1b[2J@h1"}}, true)
		for i := 0; err == nil && i < 15; i++ {
			err = f.add(api.CaptureEvent{Packet: &api.CapturedPacket{Data: make([]byte, 61), Length: 61, Comment: "\x1b"}}, i%2 == 0)
		}
		if err == nil {
			err = client.ErrNotRunning
		}
		if got := f.finish(err); errors.Is(err, client.ErrNotRunning) != (got != nil) {
			t.Errorf("after %v: %v", err, got)
		}
		blocks, last := uint64(0), uint32(0)
		for rest := out.Bytes(); len(rest) > 0; rest = rest[binary.LittleEndian.Uint32(rest[4:]):] {
			blocks, last = blocks+1, binary.LittleEndian.Uint32(rest)
		}
		const statistics = 5
		if int64(out.Len()) > size || blocks != f.packets+3 || last != statistics || bytes.Contains(out.Bytes(), []byte("\x1b[")) {
			t.Errorf("limit %d: %d bytes, %d blocks for %d packets, the last of type %d", size, out.Len(), blocks, f.packets, last)
		}
	}
}

func TestTargetAndFilter(t *testing.T) {
	for args, want := range map[string]string{
		"db tcp port 80":       "db|tcp port 80",
		"db:6379":              "db|port 6379",
		"db@host2 53/udp":      "db@host2|udp port 53",
		"db:tcp/80 ip or ip6":  "db|tcp port 80 and (ip or ip6)",
		"fd00::1":              "fd00::1|",
		"02:00:00:00:00:01 ip": "02:00:00:00:00:01|ip",
	} {
		words := strings.Fields(args)
		if target, filter := targetAndFilter(words[0], words[1:]); target+"|"+filter != want {
			t.Errorf("%s: got %s|%s, want %s", args, target, filter, want)
		}
	}
}
