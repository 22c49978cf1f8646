package launch

import (
	"encoding/json"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"weave.example/weave/internal/util/wait"
)

func TestHandoverHoweverSplit(t *testing.T) {
	line, err := json.Marshal(handover{Instance: "one"})
	if err != nil {
		t.Fatal(err)
	}
	text := string(line) + "\n" + msgReady + "\n"
	for name, r := range map[string]io.Reader{"at once": strings.NewReader(text), "by bytes": iotest.OneByteReader(strings.NewReader(text))} {
		launch, rest, err := receiveHandover(struct {
			io.Reader
			io.Writer
		}{r, io.Discard})
		ready := make(chan struct{})
		listen(rest, ready, func() {})
		if err != nil || launch.Instance != "one" || !wait.IsClosed(ready) {
			t.Errorf("%s: instance %q, ready %t, %v", name, launch.Instance, wait.IsClosed(ready), err)
		}
	}
}

func TestFollowedLogHasWholeRunes(t *testing.T) {
	const text = "aé据😀\n"
	var whole wholeRunes
	var got []string
	for _, b := range []byte(text) {
		if piece := whole.next([]byte{b}); piece != "" {
			got = append(got, piece)
		}
	}
	if joined := strings.Join(got, "|"); joined != "a|é|据|😀|\n" {
		t.Errorf("by bytes: %q", joined)
	}
	if got := whole.next([]byte(text)); got != text {
		t.Errorf("at once: %q", got)
	}
}
