package netnstests

import (
	"net"
	"testing"
	"time"

	mdns "github.com/miekg/dns"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// idleConnections opens n connections that send nothing and last until the test ends.
func idleConnections(t *testing.T, from *lab.NS, addr string, n int) {
	t.Helper()
	must(t, from.Do(func() error {
		for range n {
			c, err := net.DialTimeout("tcp", addr, soon)
			if err != nil {
				return err
			}
			t.Cleanup(func() { c.Close() })
		}
		return nil
	}))
}

// Idle connections keep nobody from the name server or the metrics.
func TestIdleConnectionsLockNobodyOut(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	launch(t, h)
	greedy, modest := named(t, h, "10.2.1.1/24", "--name", "web"), container(t, h, "10.2.1.2/24")
	resolves(t, modest, "web.weave.local.", "10.2.1.1")
	server := nameServer(t, h)
	idleConnections(t, greedy.NS, server+":53", 900)
	if m, err := query(h.NS, "tcp", server, "web.weave.local.", mdns.TypeA); err != nil || len(addresses(m)) != 1 {
		t.Errorf("the host's query: %v, %v", m, err)
	}
	if m, err := query(modest.NS, "tcp", server, "web.weave.local.", mdns.TypeA); err != nil || len(addresses(m)) != 1 {
		t.Errorf("another container's query: %v, %v", m, err)
	}

	const metrics = "127.0.0.1:6782"
	idleConnections(t, h.NS, metrics, 300)
	c, err := h.Dial(metrics, soon)
	must(t, err)
	defer c.Close()
	must(t, c.SetDeadline(time.Now().Add(3*time.Second))) // before the server ends the idle ones
	_, err = c.Write([]byte("GET /metrics HTTP/1.0\r\n\r\n"))
	must(t, err)
	_, err = c.Read(make([]byte, 1))
	must(t, err)
}
