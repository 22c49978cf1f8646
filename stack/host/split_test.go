package host

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestSOCKSHoweverSplit(t *testing.T) {
	const text = "\x05\x01\x00" + "\x05\x01\x00\x03\x03web\x00\x50" + "data"
	for name, r := range map[string]io.Reader{"at once": strings.NewReader(text), "by bytes": iotest.OneByteReader(strings.NewReader(text))} {
		if methods, err := readSOCKSMethods(r); err != nil || len(methods) != 1 {
			t.Errorf("%s: methods %v, %v", name, methods, err)
		}
		host, port, err := readSOCKSRequest(r)
		rest, _ := io.ReadAll(r)
		if err != nil || host != "web" || port != 80 || string(rest) != "data" {
			t.Errorf("%s: %s:%d, then %q, %v", name, host, port, rest, err)
		}
	}
}
