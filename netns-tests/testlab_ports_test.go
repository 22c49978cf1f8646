package netnstests

import (
	"context"
	"errors"
	"os"
	"syscall"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// The lab's owner reaches published ports by TCP and UDP, only on the loopback, and meets the faults of the node host.
func TestLabPublishedPorts(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	needs(t, "jq")
	asRootAndUser(t, 1, func(t *testing.T, o operator, _ *lab.Lab) {
		o.write("lab.yaml", "nodes:\n  a:\n    ports:\n      - 8007:7\n      - 7/udp\n  b:")
		l := o.startLab("--file lab.yaml --publish b:7")
		for _, name := range []string{"a", "b"} {
			n := l.node(name)
			tcp, errTCP := n.EchoTCP(":7")
			udp, errUDP := n.EchoUDP(":7")
			must(t, errTCP, errUDP)
			defer tcp.Close()
			defer udp.Close()
		}
		free := func(port string) string { return "127.0.0.1:" + l.do("status --json | jq '"+port+".host_port'") }
		aTCP, aUDP, bTCP, word := "127.0.0.1:8007", free(".nodes[0].ports[1]"), free(".nodes[1].ports[0]"), []byte("hello")
		client := o.host.NS
		if o.user != nil {
			client = client.As(o.user)
		}
		must(t, client.AskTCP(aTCP, word, soon), client.AskUDP(aUDP, word, soon))
		other := o.host.As(userOf(t, o.host).user)
		if !lab.Ordinary() && other.AskTCP(aTCP, word, soon) == nil {
			t.Error("another user reaches the node by TCP")
		}
		if !lab.Ordinary() && other.AskUDP(aUDP, word, time.Second) == nil {
			t.Error("another user reaches the node by UDP")
		}
		if _, err := client.Dial(o.host.IP+":8007", soon); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("beyond the loopback: %v", err)
		}
		bad(t, o.try("weave lab --file lab.yaml -- true"), "a: publish tcp 127.0.0.1:8007: bind: address already in use")
		bad(t, o.try("weave lab kill host"), "use 'weave lab cut host'")

		open, err := client.Dial(aTCP, soon)
		must(t, err)
		defer open.Close()
		held{open}.asks(t, soon)
		for _, sides := range []string{"host a", "a"} {
			l.do("cut " + sides)
			for _, err := range []error{client.AskTCP(aTCP, word, 200*time.Millisecond), client.AskUDP(aUDP, word, 200*time.Millisecond)} {
				if !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, context.DeadlineExceeded) { // a dial may end with either
					t.Errorf("cut %s: got %v, want a timeout", sides, err)
				}
			}
			must(t, client.AskTCP(bTCP, word, soon))
			l.do("heal")
		}
		if l.link("host", "a").Dropped.Cut == 0 {
			t.Errorf("no drop was counted:\n%s", l.do("status"))
		}

		l.do("link host --delay 100ms")
		start := time.Now()
		if (held{open}).asks(t, soon); time.Since(start) < 200*time.Millisecond {
			t.Errorf("a round trip took only %v", time.Since(start))
		}
		l.do("link host --clear --reset 100%")
		if err := talk(open, soon); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("got %v, want a reset", err)
		}
	})
}
