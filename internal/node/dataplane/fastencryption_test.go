package dataplane

import (
	"crypto/rand"
	"log/slog"
	"net/netip"
	"testing"
	"time"

	"weave.example/weave/peer"
	"weave.example/weave/runtime/encryption"
	"weave.example/weave/runtime/encryption/manager"
	"weave.example/weave/runtime/netlink/fastdp"
)

// fakeIPsec is a kernel that accepts every change and has no earlier policies.
type fakeIPsec struct{}

func (fakeIPsec) IPsec(uint16, []encryption.IPsec) ([]netip.Addr, error) { return nil, nil }
func (fakeIPsec) IPsecPeers(uint16) ([]netip.Addr, error)                { return nil, nil }
func (fakeIPsec) SourceTo(netip.Addr) (netip.Addr, error) {
	return netip.MustParseAddr("192.0.2.1"), nil
}

// A path that is left and tried again before the worker has caught up keeps its encryption, until the worker has ended the last try.
func TestEncryptionOutlastsSlowWorker(t *testing.T) {
	there := netip.MustParseAddr("192.0.2.2")
	m := manager.New(fakeIPsec{}, encryption.IPsecSupport{}, 6784, netip.Addr{}, slog.New(slog.DiscardHandler))
	f := &Fastdp{
		Core: peer.NewFastPaths(rand.Reader), Encryption: m, Kernel: &fastdp.Path{},
		queue: newFastQueue(), fastMemory: newFastMemory(),
	}
	l, now := &SessionLoop{Book: NewPeerBook()}, time.Now()
	step := func(why string) {
		now = now.Add(time.Minute)
		in := peer.FastPeer{Name: peer.Name{2}, At: there, Froms: []netip.Addr{there}, Encrypt: true, Connected: true, Why: why}
		f.perform(l, f.Core.Step(now, in))
		f.perform(l, f.Core.Step(now, peer.FastTick{Sealed: true}))
	}
	catchUp := func(jobs int, want bool) {
		t.Helper()
		for range jobs {
			j, _ := f.queue.take()
			f.after(nil, j.then, now)
		}
		if got := f.Encryption.Has(there); got != want {
			t.Fatalf("the address is encrypted: %v", got)
		}
	}
	step("")
	step("left")
	step("")
	catchUp(len(f.queue.jobs), true)
	step("left")
	earlier := len(f.queue.jobs)
	step("")
	step("left")
	catchUp(earlier, true)
	catchUp(len(f.queue.jobs), false)
}
