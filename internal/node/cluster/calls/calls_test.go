package calls_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/cluster/calls"
	"weave.example/weave/internal/node/cluster/calls/callstest"
	"weave.example/weave/peer"
)

// pair runs test with a caller and a host that serves the method "m".
func pair(t *testing.T, h calls.Handler, test func(t *testing.T, m *callstest.Mesh, open func() io.ReadCloser)) {
	synctest.Test(t, func(t *testing.T) {
		m := callstest.New(2)
		m.Hosts[1].Handle("m", h)
		m.Run(t)
		test(t, m, func() io.ReadCloser {
			return m.Hosts[0].Open(t.Context(), m.Hosts[1].Name, "m", []byte("secret request"), calls.DefaultHold)
		})
	})
}

// Lost and repeated messages change neither the bytes nor the error after them, and the handler runs once. Hosts on the way read nothing.
func TestReplySurvivesLoss(t *testing.T) {
	want := bytes.Repeat([]byte("a secret reply of 29 bytes.. "), 100_000)
	var runs atomic.Int32
	pair(t, func(_ context.Context, _ peer.Name, _ []byte, w io.Writer) error {
		runs.Add(1)
		for rest := want; len(rest) > 0; rest = rest[min(len(rest), 70_001):] {
			if _, err := w.Write(rest[:min(len(rest), 70_001)]); err != nil {
				return err
			}
		}
		return errors.New("the end \xff")
	}, func(t *testing.T, m *callstest.Mesh, open func() io.ReadCloser) {
		n := 0
		m.Drop = func(from peer.Name, msg peer.SendMessage) bool {
			if bytes.Contains(msg.Data, []byte("secret")) || len(msg.Data) > peer.MaxMessage {
				t.Errorf("a message of %d bytes is readable or too long", len(msg.Data))
			}
			if n++; n%11 == 0 {
				m.Hosts[msg.To[5]].Receive(from, msg.Data)
			}
			return n == 2 || n%7 == 0
		}
		r := open()
		defer r.Close()
		got, err := io.ReadAll(r)
		if !bytes.Equal(got, want) || err == nil || err.Error() != "the end \ufffd" || runs.Load() != 1 {
			t.Errorf("got %d of %d bytes and %v from %d runs", len(got), len(want), err, runs.Load())
		}
	})
}

func endless(ended *atomic.Bool) calls.Handler {
	return func(_ context.Context, _ peer.Name, _ []byte, w io.Writer) error {
		defer ended.Store(true)
		for {
			if _, err := w.Write(make([]byte, 64<<10)); err != nil {
				return err
			}
		}
	}
}

// A long reply leaves the neighbours half of their budget for gossip.
func TestReplyIsPaced(t *testing.T) {
	pair(t, endless(new(atomic.Bool)), func(t *testing.T, m *callstest.Mesh, open func() io.ReadCloser) {
		cost := 0
		m.Drop = func(from peer.Name, msg peer.SendMessage) bool {
			if from == m.Hosts[1].Name {
				cost += peer.MessageCost(len(msg.Data))
			}
			return false
		}
		start, r := time.Now(), open()
		defer r.Close()
		if _, err := io.CopyN(io.Discard, r, 40<<20); err != nil {
			t.Fatal(err)
		}
		took := time.Since(start)
		if allowed := 0.51 * (peer.WorkBurst + peer.WorkRate*took.Seconds()); float64(cost) > allowed || took > 30*time.Second {
			t.Errorf("40 MB took %v and cost %d of %.0f", took, cost, allowed)
		}
	})
}

func TestHandlerEndsWithItsCaller(t *testing.T) {
	for name, closes := range map[string]bool{"closed": true, "silent": false} {
		t.Run(name, func(t *testing.T) {
			var ended atomic.Bool
			pair(t, endless(&ended), func(t *testing.T, _ *callstest.Mesh, open func() io.ReadCloser) {
				r := open()
				if _, err := r.Read(make([]byte, 1)); err != nil {
					t.Fatal(err)
				}
				if closes {
					r.Close()
				} else {
					<-time.After(5 * time.Second)
				}
				if synctest.Wait(); !ended.Load() {
					t.Fatal("the handler still runs")
				}
				if _, err := io.ReadAll(r); !closes && (err == nil || !strings.Contains(err.Error(), "host1 has restarted, or waited too long")) {
					t.Errorf("reading on gives %v", err)
				}
			})
		})
	}
}

func TestErrorsNameTheHost(t *testing.T) {
	for want, spoil := range map[string]func(*callstest.Mesh){
		"host1 does not answer":              func(m *callstest.Mesh) { m.Drop = func(peer.Name, peer.SendMessage) bool { return true } },
		"host1 " + peer.TextOutdated:         func(m *callstest.Mesh) { m.Hosts[1].Outdated = true; m.Show(m.Hosts...) },
		"02:00:00:00:00:01 is not reachable": func(m *callstest.Mesh) { m.Show(m.Hosts[0]) },
		"host1 had an internal error in m":   func(*callstest.Mesh) {},
	} {
		pair(t, func(context.Context, peer.Name, []byte, io.Writer) error { panic("bug") }, func(t *testing.T, m *callstest.Mesh, open func() io.ReadCloser) {
			spoil(m)
			r := open()
			defer r.Close()
			if _, err := io.ReadAll(r); err == nil || !strings.HasPrefix(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		})
	}
}

func TestAsk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := callstest.New(2)
		greet, local := api.Op[string, string]{Method: "greet"}, api.Op[string, string]{Route: "POST /local"}
		for _, h := range m.Hosts {
			h.Calls.Serve(local.By(nil), greet.By(func(ctx context.Context, word string) (string, error) {
				<-time.After(time.Minute) // much longer than a hold
				return word + " " + calls.Caller(ctx).String() + " from " + h.Nickname, nil
			}))
		}
		m.Run(t)
		for _, to := range m.Hosts {
			got, err := calls.Ask(t.Context(), m.Hosts[0].Calls, to.Name, greet, "hello")
			if want := "hello 02:00:00:00:00:00 from " + to.Nickname; got != want || err != nil {
				t.Errorf("got %q, %v; want %q", got, err, want)
			}
			for _, op := range []api.Op[string, string]{{Method: "newer"}, {Method: local.Route}} {
				if _, err := calls.Ask(t.Context(), m.Hosts[0].Calls, to.Name, op, ""); err == nil || !strings.Contains(err.Error(), to.Nickname+" does not know the request") {
					t.Errorf("%+v, which the host does not serve, gives %v", op, err)
				}
			}
		}
	})
}

func TestGarbageIsCounted(t *testing.T) {
	pair(t, nil, func(t *testing.T, m *callstest.Mesh, _ func() io.ReadCloser) {
		for size := range 100 {
			garbage := make([]byte, size)
			_, _ = rand.NewChaCha8([32]byte{}).Read(garbage)
			m.Hosts[1].Receive(m.Hosts[0].Name, garbage)
		}
		if synctest.Wait(); m.Hosts[1].Dropped() != 100 || m.Messages.Load() != 0 {
			t.Errorf("%d of 100 were dropped, and %d answered", m.Hosts[1].Dropped(), m.Messages.Load())
		}
	})
}
