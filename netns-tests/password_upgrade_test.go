package netnstests

import (
	"sync"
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

// An open network gets one password when its hosts are upgraded: one by one, or all at once while one is down. Only strangers are locked out.
func TestUpgradeClosesOpenNetwork(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	for name, hosts := range map[string]int{"one host": 4, "all at once": 11} { // nine restart, and a host accepts eight passwords
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLab(t, lab.Config{Hosts: hosts})
			byDefault(l.Hosts...)
			stranger := l.Hosts[hosts-1]
			members := l.Hosts[:hosts-1]
			up := members[:len(members)-1]
			down := members[len(up)]
			for _, h := range members {
				h.Bin = releaseBinary(t, previousRelease)
				good(t, h.Weave("launch", members[0].IP))
			}
			waitMesh(t, members...)
			run(t, down, "stop")
			p := joinPair(t, l)
			tcp := hold(t, p.c1.NS, p.c2.NS, "10.2.1.2:7")
			tcp.asks(t, soon)

			upgraded := up
			if name == "one host" {
				upgraded = up[1:]
			}
			results := make([]lab.Result, len(upgraded))
			var restarts sync.WaitGroup
			for i, h := range upgraded {
				h.Bin = ""
				restarts.Go(func() { results[i] = h.Weave("restart") })
			}
			restarts.Wait()
			for _, r := range results {
				good(t, r)
			}
			for _, h := range up {
				prints(t, "^true$", h.Weave, "report", "-f", "{{.Router.Encryption}}")
			}
			tcp.asks(t, settle)
			launchRefused(t, stranger, up[0].IP+" has a password and this host has none", "--open", up[0].IP)

			if name != "one host" {
				down.Bin = ""
			}
			good(t, down.Weave("launch", up[0].IP))
			waitMesh(t, members...)
			prints(t, "^true$", down.Weave, "report", "-f", "{{.Router.Encryption}}")
			tcp.asks(t, settle)
		})
	}
}
