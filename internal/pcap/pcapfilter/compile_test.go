package pcapfilter

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/net/bpf"
	"pgregory.net/rapid"

	"weave.example/weave/internal/testing/skip"
)

var primitives = []string{
	"ip", "ip6", "arp", "rarp", "tcp", "udp", "sctp", "icmp", "icmp6", "igmp",
	"host 10.32.0.1", "src host 10.32.0.2", "dst 10.33.1.1", "src or dst 10.32.0.1", "src and dst net 10.32", "ip host 10.32.0.1", "arp dst host 10.32.0.2",
	"host fd00::1", "ip6 src fd00::2", "net fd00::/8", "dst net fd00:0:0:1::/64", "net 10.32.0.0/12", "net 10.33.0.0 mask 255.255.0.0", "net 10", "net 0.0.0.0/0",
	"port 80", "tcp port 53", "udp dst port 53", "src port 0x50", "src and dst port 80", "portrange 53-80", "tcp src portrange 8080-81",
	"ether host 02:00:00:00:00:01", "ether src 02:00:00:00:00:02", "ether dst host ff:ff:ff:ff:ff:ff", "ether proto 0x806", `ether proto \ip6`,
	"ip proto 6", `ip6 proto \udp`, "proto 17", "broadcast", "ether multicast", "ip multicast", "ip6 multicast", "less 120", "greater 120",
	"tcp[tcpflags] & (tcp-syn|tcp-fin) != 0", "tcp[13]&2==2", "udp[2:2] = 53", "icmp[icmptype] < icmp6-echo", "icmp6[icmp6type] >= 128", "ether[0] & 1 = 1",
	"ip[12:4] > ip[16:4]", "ip6[6] = 17", "len <= 130", "(len - 14) * 2 > 220", "ip[8] + 2 * 3 >> 1 | 1 > 64", "ip[8] / 3 % 5 + 1 = 2", "ip[8] * 2 ^ 5 & 6 > 700",
	"tcp[((tcp[12:1] & 0xf0) >> 4) + 1] > 99", "tcp[4:2] - ((ip[0]&0xf)<<2) - ((tcp[12]&0xf0)>>2) > 30000", "arp[14:4] = 0x0a200001",
	"port 53 or 80", "host 10.32.0.1 and not 10.32.0.2", "src host 10.32.0.1 or (10.32.0.2 or fd00::1)", "tcp dst port (53 or 80)", "not port 53 and 80",
}

// frames returns frames whose fields often have the values that primitives ask for.
func frames() (all [][]byte) {
	r := rand.New(rand.NewPCG(1, 2))
	pick := func(values ...int) int { return values[r.IntN(len(values))] }
	addr := func(to []byte, texts ...string) { copy(to, netip.MustParseAddr(texts[r.IntN(len(texts))]).AsSlice()) }
	v4, v6 := []string{"10.32.0.1", "10.32.0.2", "10.33.1.1", "224.0.0.1"}, []string{"fd00::1", "fd00::2", "fd00:0:0:1::1", "ff02::1"}
	for range 1000 {
		f := make([]byte, 110+r.IntN(30))
		for i := range f {
			f[i] = byte(r.Uint32())
		}
		copy(f, [][]byte{{2, 0, 0, 0, 0, 1}, {2, 0, 0, 0, 0, 2}, {1, 0, 0x5e, 0, 0, 1}, bytes.Repeat([]byte{0xff}, 6)}[r.IntN(4)])
		copy(f[6:], []byte{2, 0, 0, 0, 0, byte(pick(1, 2))})
		kind, protocol, transport := pick(0x800, 0x800, 0x86dd, 0x86dd, 0x806, 0x8035, 0x8100), byte(pick(6, 6, 17, 17, 1, 2, 58, 132)), 54
		binary.BigEndian.PutUint16(f[12:], uint16(kind))
		switch kind {
		case 0x86dd:
			if f[20] = protocol; r.IntN(5) == 0 {
				f[20], f[54], transport = 44, protocol, 62
			}
			addr(f[22:], v6...)
			addr(f[38:], v6...)
		case 0x806, 0x8035:
			addr(f[28:], v4...)
			addr(f[38:], v4...)
		default:
			f[14], f[20], f[21], f[23] = byte(pick(0x45, 0x47)), byte(pick(0, 0x40, 0x20)), byte(pick(0, 0, 0, 9)), protocol
			transport = 14 + 4*int(f[14]&15)
			addr(f[26:], v4...)
			addr(f[30:], v4...)
		}
		binary.BigEndian.PutUint32(f[transport:], uint32(pick(52, 53, 80, 81, 8080, 40000)<<16|pick(53, 80, 8081)))
		all = append(all, f)
	}
	return all
}

// byTcpdump returns the indexes of the frames that tcpdump passes.
func byTcpdump(filter string, frames [][]byte) (passed []int, err error) {
	file, _ := binary.Append(nil, binary.NativeEndian, []uint32{0xa1b2c3d4, 2 | 4<<16, 0, 0, 65535, 1})
	for i, f := range frames {
		file, _ = binary.Append(file, binary.NativeEndian, []uint32{uint32(i), 0, uint32(len(f)), uint32(len(f))})
		file = append(file, f...)
	}
	var stderr bytes.Buffer
	cmd := exec.Command("tcpdump", "-O", "-r", "-", "-w", "-", filter) // its optimiser refuses filters that match nothing
	cmd.Stdin, cmd.Stderr = bytes.NewReader(file), &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("tcpdump %q: %w: %s", filter, err, &stderr)
	}
	for out = out[24:]; len(out) > 0; out = out[16+binary.NativeEndian.Uint32(out[8:]):] {
		passed = append(passed, int(binary.NativeEndian.Uint32(out)))
	}
	return passed, nil
}

func resolve(name string) ([]netip.Addr, error) {
	if name != "web-1@h1" && name != "tcp" {
		return nil, errors.New("unknown name " + name)
	}
	return []netip.Addr{netip.MustParseAddr("10.32.0.1"), netip.MustParseAddr("fd00::2")}, nil
}

// run returns the indexes of the frames that a program passes, after a round trip through the kernel's encoding.
func run(t rapid.TB, program []bpf.Instruction, frames [][]byte) (passed []int) {
	t.Helper()
	raw, err := bpf.Assemble(program)
	if err != nil {
		t.Fatal(err)
	}
	program, _ = bpf.Disassemble(raw)
	vm, err := bpf.NewVM(program)
	if err != nil {
		t.Fatal(err)
	}
	for i, f := range frames {
		if n, err := vm.Run(f); err != nil {
			t.Fatal(err)
		} else if n > 0 {
			passed = append(passed, i)
		}
	}
	return passed
}

// agree checks that a filter passes the same frames as another does in tcpdump, and returns their number.
func agree(t rapid.TB, ours, theirs string, frames [][]byte) int {
	t.Helper()
	want, err := byTcpdump(theirs, frames)
	if errors.Is(err, exec.ErrNotFound) {
		skip.Because(t, err)
	} else if err != nil {
		t.Fatal(err)
	}
	program, err := Compile(ours, 65535, resolve)
	if err != nil {
		t.Fatalf("%s: %v", ours, err)
	}
	if got := run(t, program, frames); !slices.Equal(got, want) {
		t.Errorf("%s passes %d frames, and %d in tcpdump, or others", ours, len(got), len(want))
	}
	return len(want)
}

func TestPrimitivesAgreeWithTcpdump(t *testing.T) {
	frames := frames()
	for _, filter := range primitives {
		if n := agree(t, filter, filter, frames); n == 0 || n == len(frames) {
			t.Errorf("%s passes %d frames, which shows nothing", filter, n)
		}
	}
	agree(t, "", "", frames)
	agree(t, "src host web-1@h1", "src host 10.32.0.1 or fd00::2", frames)
	agree(t, `ip6 host \tcp`, "host fd00::2", frames)
	far := "udp and (" + strings.Repeat("port 7 or host fd00::9 or ", 20) + "port 53) or arp" // jumps exceed 255 instructions
	agree(t, far, far, frames)
}

func TestExpressionsAgreeWithTcpdump(t *testing.T) {
	if _, err := exec.LookPath("tcpdump"); err != nil {
		skip.Because(t, err)
	}
	frames := frames()
	var expression func(t *rapid.T, depth int) string
	expression = func(t *rapid.T, depth int) (text string) {
		for i := range rapid.IntRange(1, 3).Draw(t, "terms") {
			if i > 0 {
				text += rapid.SampledFrom([]string{" and ", " or ", " && ", "||"}).Draw(t, "operator")
			}
			if text += rapid.SampledFrom([]string{"", "", "not ", "!"}).Draw(t, "negation"); depth < 2 && rapid.Bool().Draw(t, "nested") {
				text += "(" + expression(t, depth+1) + ")"
			} else {
				primitive := rapid.SampledFrom(primitives).Draw(t, "primitive")
				if text += primitive; strings.Contains(primitive, `\`) {
					text += " " // tcpdump takes "||" for a part of an escaped name
				}
			}
		}
		return text
	}
	rapid.Check(t, func(t *rapid.T) {
		filter := expression(t, 0)
		agree(t, filter, filter, frames)
	})
}

func TestGoldenProgram(t *testing.T) {
	program, err := Compile("arp", 96, nil)
	if err != nil {
		t.Fatal(err)
	}
	got, _ := bpf.Assemble(program)
	want := []bpf.RawInstruction{{Op: 0x28, K: 12}, {Op: 0x15, Jf: 1, K: 0x806}, {Op: 6, K: 96}, {Op: 6}} // tcpdump -s 96 -dd arp
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestErrors(t *testing.T) {
	for filter, want := range map[string]string{
		"prot 80":                               `expected a keyword such as host, net, port, tcp or icmp, found "prot"`,
		"port":                                  "expected a port (a number up to 65535) at the end",
		"port 65536":                            `found "65536"`,
		"portrange 1-x":                         "such as 8000-8080",
		"tcp udp":                               `expected "and" or "or", found "udp"`,
		"(tcp":                                  `expected ")" at the end`,
		"tcp and":                               "at the end",
		"host nosuch":                           "unknown name nosuch",
		"host 10.0.0.0/8":                       "net 10.0.0.0/8",
		"ip6 host 10.0.0.1":                     "no address for ip6",
		"tcp host 10.0.0.1":                     `"tcp" cannot qualify "host"`,
		"icmp port 1":                           `"icmp" cannot qualify "port"`,
		"net 10.32.0.1/12":                      "the subnet is 10.32.0.0/12",
		"net 10.0.0.0 mask 255.0.255.0":         "a mask such as",
		"ether host web":                        "a MAC address",
		"tcp[13]":                               "a comparison",
		"tcp[13:3] = 1":                         "1, 2 or 4",
		"len / 0 = 1":                           "divides by zero",
		"len << 32 = 1":                         "more than 31 bits",
		strings.Repeat("(", 2000):               "too deeply",
		"port 1" + strings.Repeat(" or 2", 500): "too long",
	} {
		if _, err := Compile(filter, 1, resolve); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40s: %v, want %q", filter, err, want)
		}
	}
}

// FuzzCompile checks that every accepted text gives a valid program.
func FuzzCompile(f *testing.F) {
	for _, filter := range primitives {
		f.Add(filter)
	}
	frames := frames()[:8]
	f.Fuzz(func(t *testing.T, filter string) {
		if program, err := Compile(filter, 65535, resolve); err == nil {
			run(t, program, frames)
		}
	})
}
