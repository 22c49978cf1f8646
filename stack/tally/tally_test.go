package tally

import (
	"hash/maphash"
	"net/netip"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func keyFrom(client, port int) *Key {
	return &Key{Kind: Denied, Proto: 6, From: netip.AddrFrom4([4]byte{10, 0, byte(client >> 8), byte(client)}), To: netip.MustParseAddr("10.1.0.1"), Port: uint16(port)}
}

// Every packet is reported once: in its own entry, or as missed.
func TestEveryPacketIsCounted(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		table, now := New(maphash.MakeSeed()), uint32(0)
		for range 3 {
			want, total := map[Key]uint64{}, uint64(0)
			clients, ports := rapid.IntRange(1, 8).Draw(t, "clients"), rapid.SampledFrom([]int{1, 2, 5, 20, 50, 1200}).Draw(t, "ports")
			for i := range clients * ports {
				k := keyFrom(i%clients, i/clients)
				table.Create(now, k, 1, 60)
				want[*k]++
				total++
			}
			idle := rapid.Uint32Range(0, 10).Draw(t, "idle")
			now += idle
			for _, c := range table.Read(now) {
				if total -= c.Events; c.Kind != Missed && (c.Events != want[c.Key] || c.Bytes != 60*c.Events || c.Idle != time.Duration(idle)*time.Second) {
					t.Fatalf("counted %v, want %d packets, idle for %d s", c, want[c.Key], idle)
				}
			}
			if total != 0 {
				t.Fatalf("%d packets are not reported", int64(total))
			}
		}
	})
}

// A client gets its burst and then its rate, and a table that was full has room again once it is idle.
func TestLimits(t *testing.T) {
	table := New(maphash.MakeSeed())
	entries := func(now uint32, clients, firstPort, ports int) (n int) {
		for i := range clients * ports {
			table.Create(now, keyFrom(i%clients, firstPort+i/clients), 1, 60)
		}
		for _, c := range table.Read(now) {
			if c.Kind == Denied {
				n++
			}
		}
		return n
	}
	if first, second := entries(0, 1, 0, 5000), entries(1, 1, 5000, 5000); first != Burst || second != Rate {
		t.Errorf("a scan gets %d and then %d entries, want %d and %d", first, second, Burst, Rate)
	}
	entries(2, 500, 10000, 100)
	table.Read(3)
	if n := entries(100, 1, 20000, 20); n != 20 {
		t.Errorf("after a flood, %d of 20 flows get an entry", n)
	}
}

func TestConcurrentCounts(t *testing.T) {
	const workers, packets = 4, 5000
	table, total := New(maphash.MakeSeed()), uint64(0)
	read := func() {
		for _, c := range table.Read(0) {
			total += c.Events
		}
	}
	var all sync.WaitGroup
	for range workers {
		all.Go(func() {
			for i := range packets {
				table.Create(0, keyFrom(1, i%10), 1, 60)
			}
		})
		read()
	}
	all.Wait()
	if read(); total != workers*packets {
		t.Errorf("counted %d packets, want %d", total, workers*packets)
	}
	k := keyFrom(2, 0)
	if n := testing.AllocsPerRun(100, func() { k.Port++; table.Create(0, k, 1, 60) }); n != 0 {
		t.Errorf("a packet allocates %v times", n)
	}
}
