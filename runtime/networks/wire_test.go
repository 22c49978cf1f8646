package networks

import (
	"encoding/hex"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"weave.example/weave/peer/gossip"
)

func example() *record {
	n := Network{
		ID: strings.Repeat("0a", 32), Name: "web", Engine: "docker", Segment: 7, Subnet: netip.MustParsePrefix("10.48.0.0/20"),
		Range: netip.MustParsePrefix("10.48.1.0/24"), Gateway: netip.MustParseAddr("10.48.0.1"), Subnet6: netip.MustParsePrefix("fd00::/64"),
		Internal: true, Options: map[string]string{"o": "1"}, Labels: map[string]string{"l": "2"},
		Created: time.UnixMilli(1_800_000_000_000), Host: "host0", Creator: hostName(0),
	}
	r, err := n.wire().record()
	if err != nil {
		panic(err)
	}
	return r
}

// golden is the encoding of the example in state files and messages. It must stay readable for ever.
const golden = "0a40" + "30613061306130613061306130613061306130613061306130613061306130613061306130613061306130613061306130613061306130613061306130613061" +
	"1203776562" + "1a06646f636b6572" + "2807" + "320c31302e34382e302e302f3230" + "3a0c31302e34382e312e302f3234" + "420931302e34382e302e31" +
	"4a09666430303a3a2f3634" + "5001" + "5a060a016f120131" + "62060a016c120132" + "6880a0f1c2b134" + "7205686f737430" + "7a06020000000001"

func TestGoldenRecord(t *testing.T) {
	r := example()
	if got := hex.EncodeToString([]byte(r.data)); got != golden {
		t.Errorf("a record is\n%s, not\n%s", got, golden)
	}
	saved, _ := hex.DecodeString("01" + golden)
	if got, err := restore(saved); err != nil || !reflect.DeepEqual(got, r) {
		t.Errorf("restored %+v, %v", got, err)
	}
	saved[0] = 2
	if _, err := restore(saved); err != ErrFormat {
		t.Errorf("another format: %v", err)
	}
}

// Fields of later releases survive a change, and a removal wins over any concurrent change.
func TestRecordsChange(t *testing.T) {
	w := example().wire()
	w.ProtoReflect().SetUnknown([]byte("\xfa\x07\x05later")) // field 127
	r, err := w.record()
	if err != nil {
		t.Fatal(err)
	}
	moved := r.change(func(w *WireNetwork) { w.Segment = 8 }).change(func(w *WireNetwork) { w.Segment = 9 })
	gone := r.change(func(w *WireNetwork) { w.Removed = 1 })
	if moved.Segment != 9 || !strings.HasSuffix(moved.data, "later") {
		t.Errorf("%+v", moved)
	}
	if !moved.newer(r) || r.newer(moved) || !gone.newer(moved) || moved.newer(gone) || gone.newer(gone) {
		t.Error("the wrong record counts")
	}
}

// FuzzMessage feeds a core messages of a hostile peer.
func FuzzMessage(f *testing.F) {
	r := example()
	for _, e := range []entry{
		{Key: key{id: r.ID}, Value: &item{record: r}, Version: 1},
		{Key: key{r.ID, true}, Value: &item{containers: 2}, Version: 1},
		{Key: localsKey, Value: &item{containers: 1, locals: localsOf("10.48.0.0/16")}, Version: 1},
		{Key: key{id: r.ID}, Value: &item{}, Version: 1, Removed: true},
	} {
		d := &gossip.Delta[key, *item]{Incarnation: 1, Version: 1, Head: 1, Entries: []entry{e}}
		f.Add(gossip.Marshal(gossip.Message[key, *item]{Delta: d}, writeEntry))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		w := newWorld(t, 2, 1)
		w.step(0, Create{Network: Network{Name: "ours"}})
		w.step(0, Message{From: hostName(1), Data: data})
		w.now = w.now.Add(time.Minute)
		w.step(0, Tick{})
		if v := w.hosts[0].view; v.Networks.Get("ours") == nil && len(v.Networks) < 2 {
			t.Fatalf("our network is gone: %+v", v)
		}
	})
}
