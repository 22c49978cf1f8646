package guest

import (
	"errors"
	"net"
	"testing"
	"time"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// A host that refuses its peer's packets after it has decrypted them sends no ICMP error, which would quote them. That holds without
// weave's tables too. Its errors about other packets still arrive.
func TestRefusalQuotesNothing(t *testing.T) {
	reject := func(with string) func(*end) {
		return func(e *end) {
			e.nft("flush ruleset; table inet own { chain input { type filter hook input priority filter; udp dport 6784 reject with icmpx " + with + "; }; }")
		}
	}
	for name, refuse := range map[string]func(*end){
		"prohibited":  reject("admin-prohibited"),
		"unreachable": reject("port-unreachable"),
		"no device":   (*end).stop,
	} {
		t.Run(name, func(t *testing.T) {
			eachFamily(t, func(t *testing.T, p *pair) {
				p.connect(t)
				p.a.reaches(p.b)
				underlay, err := p.lab.Under.Sniff("", marker)
				must(t, err)
				defer underlay.Stop()
				refuse(p.b)
				eventually(t, func() error {
					must(t, p.a.Do(func() error { return sendFrom(p.a, p.b) }))
					if p.b.xfrmStat("XfrmOutPolBlock")+underlay.Seen().Marked == 0 {
						return errors.New("no packet was refused")
					}
					return nil
				})
				closed := p.a.dial(vxlanPort + 100)
				eventually(t, func() error {
					if _, err := closed.Write(nil); !errors.Is(err, unix.ECONNREFUSED) {
						return errors.New("a closed port is not reported")
					}
					return nil
				})
				if seen := underlay.Seen(); seen.Marked > 0 {
					t.Errorf("the underlay carried clear text: %q", seen.Sample)
				}
			})
		})
	}
}

// dial returns a UDP socket to a port of the peer. It is closed when the test ends.
func (e *end) dial(port int) (conn *net.UDPConn) {
	e.t.Helper()
	must(e.t, e.Do(func() (err error) {
		conn, err = net.DialUDP("udp", nil, &net.UDPAddr{IP: e.peer.AsSlice(), Port: port})
		return err
	}))
	e.t.Cleanup(func() { conn.Close() })
	return conn
}

// A host that removes its kernel path refuses none of its peer's packets. The ICMP error would quote them decrypted.
func TestRemovalQuotesNothing(t *testing.T) {
	eachFamily(t, func(t *testing.T, p *pair) {
		p.connect(t)
		must(t, p.b.WithLink("vx0", func(h *vnl.Handle, l vnl.Link) error {
			return errors.Join(h.LinkSetDown(l), h.LinkSetName(l, "weave-vx4"), h.LinkSetUp(l))
		}))
		conn := p.a.dial(vxlanPort)
		before, ended := p.wire.now(), make(chan error, 1)
		go func() {
			for range time.Tick(time.Millisecond) {
				if _, err := conn.Write([]byte("secret")); err != nil {
					ended <- err
					return
				}
			}
		}()
		p.wire.grows(t, before)
		p.b.kernel.RemoveFast()
		p.b.has(0, 0)
		conn.Close()
		if err := <-ended; !errors.Is(err, net.ErrClosed) {
			t.Error(err)
		}
	})
}
