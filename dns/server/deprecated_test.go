package server

import (
	"fmt"
	"testing"
)

func TestDeprecatedParseResolvConf(t *testing.T) {
	for text, want := range map[string]string{
		"nameserver invalid\n": "[127.0.0.1:53]",
		"nameserver ::1\nnameserver 192.0.2.1\nnameserver ::1\n": "[[::1]:53 192.0.2.1:53]",
	} {
		if got := ParseResolvConf([]byte(text)); fmt.Sprint(got) != want {
			t.Errorf("ParseResolvConf(%q) = %v, want %s", text, got, want)
		}
	}
}
