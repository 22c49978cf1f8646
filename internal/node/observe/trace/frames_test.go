package trace

import (
	"encoding/hex"
	"net"
	"net/netip"
	"strings"
	"testing"

	"golang.org/x/net/bpf"

	"weave.example/weave/internal/node/observe/trace/diagnosis"
)

var testFlow = flow{netip.MustParseAddr("10.32.0.1"), netip.MustParseAddr("10.32.0.2"), diagnosis.Service{Protocol: diagnosis.TCP, Port: 80}, 0x9c40}

const (
	macs  = "020000000002 020000000001 "
	forth = "45000028 00004000 40060000 0a200001 0a200002 "
	back  = "45000028 00004000 40060000 0a200002 0a200001 "
	icmp4 = "45000038 00000000 40010000 0a200009 0a200001 "
)

var testFrames = []struct {
	name, hex string
	kind      frameKind
	claims    string
	queued    bool
}{
	{"SYN", macs + "0800" + forth + "9c400050 00000000 00000000 50020000", request, "", true},
	{"SYN-ACK", macs + "0800" + back + "00509c40 00000000 00000000 50120000", answer, "", true},
	{"reset", macs + "0800" + back + "00509c40 00000000 00000000 50140000", rejection, "", true},
	{"other connection", macs + "0800" + forth + "9c410050 00000000 00000000 50020000", unrelated, "", false},
	{"error from a router", macs + "0800" + icmp4 + "03010000 00000000" + forth + "9c400050 00000000", rejection, "", true},
	{"error about another connection", macs + "0800" + icmp4 + "03010000 00000000" + forth + "9c410050 00000000", unrelated, "", true},
	{"ping", macs + "0800" + icmp4 + "08000000 9c400001", unrelated, "", false},
	{"ARP reply", macs + "0806 0001 0800 0604 0002 020000000002 0a200002 020000000001 0a200001", unrelated, "10.32.0.2", true},
	{"ARP reply of another station", macs + "0806 0001 0800 0604 0002 020000000003 0a200003 020000000001 0a200001", unrelated, "10.32.0.3", false},
}

func unhex(t testing.TB, text string) []byte {
	b, err := hex.DecodeString(strings.ReplaceAll(text, " ", ""))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestFrames(t *testing.T) {
	var program []bpf.Instruction
	for _, i := range testFlow.filter(testFlow.to) {
		program = append(program, bpf.RawInstruction{Op: i.Code, Jt: i.Jt, Jf: i.Jf, K: i.K}.Disassemble())
	}
	vm, err := bpf.NewVM(program)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range testFrames {
		frame := unhex(t, c.hex)
		claims, _ := netip.ParseAddr(c.claims)
		n, err := vm.Run(frame)
		if kind := testFlow.classify(frame); kind != c.kind || claimed(frame) != claims || n > 0 != c.queued || err != nil {
			t.Errorf("%s: kind %d, claims %s, %d bytes queued, %v", c.name, kind, claimed(frame), n, err)
		}
	}
}

func TestSolicitation(t *testing.T) {
	for _, c := range []struct{ own, target, want string }{
		{"10.32.0.1", "10.32.0.2", "ffffffffffff 020000000001 0806 0001 0800 0604 0001 020000000001 0a200001 000000000000 0a200002"},
		{"fd00::1", "fd00::2", "3333ff000002 020000000001 86dd 60000000 0020 3a ff fd000000000000000000000000000001 ff0200000000000000000001ff000002" +
			"8700 7d97 00000000 fd000000000000000000000000000002 0101 020000000001"},
	} {
		got := solicitation(net.HardwareAddr{2, 0, 0, 0, 0, 1}, netip.MustParseAddr(c.own), netip.MustParseAddr(c.target))
		if string(got) != string(unhex(t, c.want)) || solicited(got).String() != c.target {
			t.Errorf("for %s: %x", c.target, got)
		}
	}
}

func FuzzFrames(f *testing.F) {
	for _, c := range testFrames {
		f.Add(unhex(f, c.hex))
	}
	f.Fuzz(func(t *testing.T, frame []byte) {
		if (testFlow.classify(frame) != unrelated || claimed(frame).IsValid() || solicited(frame).IsValid()) && len(frame) < ethernetLen+arpLen {
			t.Errorf("accepted %d bytes", len(frame))
		}
	})
}
