package fair

import (
	"net"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/internal/util/peercred"
)

// fake is a connection from 192.0.2.N.
type fake struct {
	net.Conn
	n byte
}

func (f *fake) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, f.n)} }

// The table keeps its limit, takes only from a source with the most, and refuses nobody who has clearly less.
func TestShares(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		table := Table{Limit: rapid.IntRange(1, 8).Draw(t, "limit"), Recycle: rapid.Bool().Draw(t, "recycle")}
		var open, evicted []*fake
		remove := func(list *[]*fake) func(*rapid.T) {
			return func(t *rapid.T) {
				if len(*list) > 0 {
					i := rapid.IntRange(0, len(*list)-1).Draw(t, "which")
					table.Remove((*list)[i])
					*list = slices.Delete(*list, i, i+1)
				}
			}
		}
		add := func(t *rapid.T) {
			c := &fake{n: rapid.ByteMax(3).Draw(t, "source")}
			var held [4]int
			for _, o := range open {
				held[o.n]++
			}
			most := slices.Max(held[:])
			excess, _ := table.Add(c).(*fake)
			if (excess == nil) != (len(open) < table.Limit) {
				t.Fatalf("with %v, the excess is %v", held, excess)
			}
			if want := held[c.n]+1 >= most && (!table.Recycle || len(evicted) >= table.Limit); excess != nil && (excess == c) != want {
				t.Fatalf("with %v, refusing %d should be %v", held, c.n, want)
			}
			if excess == c {
				return
			}
			if excess != nil {
				i := slices.IndexFunc(open, func(o *fake) bool { return o.n == excess.n })
				if held[excess.n] != most || open[i] != excess || held[c.n] == most && excess.n != c.n {
					t.Fatalf("with %v, %d evicts a connection of %d", held, c.n, excess.n)
				}
				open, evicted = slices.Delete(open, i, i+1), append(evicted, excess)
			}
			open = append(open, c)
		}
		t.Repeat(map[string]func(*rapid.T){"add": add, "add more": add, "end": remove(&open), "finish": remove(&evicted)})
	})
}

// connect returns both ends of a connection that a user opens from an address.
func connect(t *testing.T, l net.Listener, uid int, from string) (client, server net.Conn) {
	t.Helper()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	_ = unix.Setfsuid(uid) // of this thread; it becomes the socket's owner
	defer unix.Setfsuid(os.Geteuid())
	if is, _ := unix.SetfsuidRetUid(-1); is != uid {
		skip.Because(t, "only root can act as another user")
	}
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	client, err := d.Dial("tcp", l.Addr().String())
	if err == nil {
		server, err = l.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close(); server.Close() })
	return client, server
}

func listen(t *testing.T, addr string) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", net.JoinHostPort(addr, "0"))
	if err != nil {
		skip.Because(t, err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

func TestSourceOnLoopback(t *testing.T) {
	for _, addr := range []string{"127.0.0.1", "::1"} {
		l := listen(t, addr)
		client, server := connect(t, l, os.Geteuid(), addr)
		if got, want := sourceOf(server), (source{isUser: true, uid: uint32(os.Geteuid())}); got != want {
			t.Errorf("%s: the source is %+v, want %+v", addr, got, want)
		}
		client.Close()
		if got := sourceOf(server); got != (source{}) {
			t.Errorf("%s: after the client has closed, the source is %+v", addr, got)
		}
		at := l.Addr().(*net.TCPAddr).AddrPort()
		if _, ok := peercred.UserOf(at, netip.AddrPortFrom(at.Addr(), 1)); ok {
			t.Errorf("%s: a listener counts as a client", addr)
		}
	}
}

// A user gains nothing by choosing other addresses.
func TestUsersOnLoopback(t *testing.T) {
	l, table := listen(t, "127.0.0.1"), Table{Limit: 4, Recycle: true}
	_, modest := connect(t, l, os.Geteuid(), "127.0.0.1")
	table.Add(modest)
	for i := range byte(20) {
		_, greedy := connect(t, l, 54321, net.IPv4(127, 0, 1, 1+i).String())
		excess := table.Add(greedy)
		if excess == modest {
			t.Fatal("the user with one connection has lost it")
		}
		table.Remove(excess)
	}
}
