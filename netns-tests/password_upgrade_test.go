package netnstests

import (
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// A host whose password file 0.6.0 has read keeps its client and its peer when it starts as a service with the same file.
//
//	host1 (0.6.0, then now) ═══ host2 (0.6.0)
func TestUpgradeWithPasswordFile(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	for name, text := range map[string]string{
		"a comment":             "# office\nword\n",
		"a mark":                "\ufeffword\r\n",
		"only a comment":        "#word\n",
		"UTF-16 without a mark": "w\x00o\x00r\x00d\x00",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			earlier := releaseBinary(t, "fd5467e3")
			now, err := lab.Binary()
			must(t, err)
			h := newLab(t, lab.Config{Hosts: 2}).Hosts
			file := passwordFile(t, h[0], "password", text)
			for _, one := range h {
				one.Bin = earlier
			}
			good(t, h[0].Weave("launch", "--password-file", file))
			good(t, h[1].Weave("launch", "--password-file", file, h[0].IP))
			good(t, h[0].Weave("client", "add", "laptop"))
			run(t, h[0], "stop")

			h[0].Bin = now
			runAsService(t, h[0], "--password-file", file)
			launch(t, h[0], "--resume")
			waitConnected(t, h[0], 1)
			outputHas(t, h[0], "client list", "offline", true)
		})
	}
}
