package session

import (
	"slices"
	"testing"
	"time"
)

// Two machines with one key refuse each other's initiations once they have exchanged the timestamp.
func TestSharedKeyRefusesReplay(t *testing.T) {
	client, first := newEnds(t, SuiteWireGuard, Config{})
	_, second := newEnds(t, SuiteWireGuard, Config{})
	client.step(Want{Key: first.m.PublicKey()})
	recorded := client.takeOne()
	newest := first.step(Datagram{From: client.addr, Bytes: recorded}).Install[0].Newest

	add := AddPeer{Key: client.m.PublicKey(), PSK: [32]byte{7}, Newest: newest}
	second.step(add)
	add.Newest = Timestamp{} // an older timestamp changes nothing
	second.step(add)
	if second.step(Datagram{From: client.addr, Bytes: recorded}); !slices.Equal(second.dropped, []DropReason{DropReplay}) || len(second.take()) > 0 {
		t.Fatalf("a replay was answered; drops: %v", second.dropped)
	}
	advance(6*time.Second, client, second)
	client.step(Tick{})
	if e := second.step(Datagram{From: client.addr, Bytes: client.takeOne()}); len(e.Install) != 1 {
		t.Errorf("a new initiation was refused: %v", second.dropped)
	}
}

func TestAddressee(t *testing.T) {
	a, b := newEnds(t, SuiteWireGuard, Config{})
	a.step(Want{Key: b.m.PublicKey()})
	initiation := a.takeOne()
	b.step(Datagram{From: a.addr, Bytes: initiation})
	response := b.takeOne()
	forA, forB := Addressee(a.m.PublicKey()), Addressee(b.m.PublicKey())
	if !forB(initiation) || forA(initiation) || !forA(response) || forB(response) || forB(initiation[:20]) || forB(nil) {
		t.Error("a message is attributed to the wrong key")
	}
}
