package migrate

import (
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	vns "github.com/vishvananda/netns"

	"weave.example/weave/internal/testing/nstest"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/internal/util/xtables"
)

// In these inputs of iptables-restore, a line begins with "i" if freeTunnel removes it, "-" if removeRules does, and "+" if that adds it.
const (
	rulesOfDocker = `
  *filter
  :ADMIN -
- :WEAVE-CANARY -
- :WEAVE-EXPOSE -
  :WEAVERS -
- -A INPUT -d 172.17.0.1 -i dock -p tcp --dport 7000 -j DROP
- -A INPUT -d 172.17.0.1 -i dock -p udp --dport 7000 -j DROP
- -A INPUT -d 172.17.0.1 -i dock -p udp --dport 7001 -j DROP
- -A INPUT -i dock -p udp --dport 53 -j ACCEPT
- -A INPUT -i dock -p tcp --dport 53 -j ACCEPT
- -A INPUT -d 127.0.0.1 -p tcp --dport 6784 -m addrtype ! --src-type LOCAL -m conntrack ! --ctstate RELATED,ESTABLISHED -m comment --comment "Block non-local access to Weave Net control port" -j DROP
  -A INPUT -d 192.0.2.1 -i eth0 -p tcp --dport 7000 -j DROP
  -A INPUT -i virbr0 -p udp --dport 53 -j ACCEPT
  -A INPUT -i dock -p udp --dport 53:54 -j ACCEPT
  -A INPUT -i dock -p tcp --dport 53 --syn -j ACCEPT
  -A FORWARD -i weave -o weave -m comment --comment "weave: bridged" -j ACCEPT
  -A FORWARD -i weave
- -A FORWARD -i dock -o weave -j DROP
- -A FORWARD -i weave -o weave -j ACCEPT
- -A FORWARD -o weave -j WEAVE-EXPOSE
- -A FORWARD -i weave ! -o weave -j ACCEPT
- -A FORWARD -o weave -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
  -A FORWARD -o weave -m conntrack --ctstate NEW -j ACCEPT
  -A FORWARD -o dock -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
  -A FORWARD -i weave+ -o weave -j ACCEPT
  -A FORWARD -i weave -o weave -f -j ACCEPT
  -A FORWARD -i weave -o weave -m limit --limit 1/s -j ACCEPT
  -A FORWARD -i eth0 -o weave -j DROP
  -A FORWARD -o weave -j DROP
  -A FORWARD -j WEAVERS
  -A ADMIN -i weave -o weave -j ACCEPT
- -A WEAVERS -g WEAVE-EXPOSE
  -A WEAVERS -j ADMIN
- -A WEAVE-EXPOSE -d 10.32.0.0/12 -j ACCEPT
  COMMIT
  *nat
- :WEAVE -
  -A POSTROUTING -s 172.17.0.0/16 ! -o dock -j MASQUERADE
- -A POSTROUTING -j WEAVE
- -A WEAVE -s 10.32.0.0/12 -d 224.0.0.0/4 -j RETURN
- -A WEAVE ! -s 10.32.0.0/12 -d 10.32.0.0/12 -j MASQUERADE
- -A WEAVE -s 10.32.0.0/12 ! -d 10.32.0.0/12 -j MASQUERADE
- -A WEAVE -s 10.2.1.0/24 ! -d 10.2.1.0/24 -j MASQUERADE
  COMMIT`
	rulesOfIPsec = `
  *mangle
- :WEAVE-CANARY -
i :WEAVE-IPSEC-IN -
i :WEAVE-IPSEC-IN-MARK -
i -A INPUT -j WEAVE-IPSEC-IN
  -A INPUT -j MARK --set-xmark 1/1
i -A WEAVE-IPSEC-IN -s 192.0.2.2 -d 192.0.2.1 -p esp -m esp --espspi 0xa0000001 -j WEAVE-IPSEC-IN-MARK
i -A WEAVE-IPSEC-IN-MARK -j MARK --set-xmark 0x20000/0x20000
  COMMIT
  *filter
- :WEAVE-EXPOSE -
i :WEAVE-IPSEC-IN -
i -A INPUT -j WEAVE-IPSEC-IN
i -A OUTPUT ! -p esp -m policy --dir out --pol none -m mark --mark 0x20000/0x20000 -j DROP
  -A OUTPUT ! -p esp -m policy --dir out --pol none -m mark --mark 0x100/0x100 -j DROP
i -A WEAVE-IPSEC-IN -s 192.0.2.2 -d 192.0.2.1 -p udp --dport 6784 -m mark ! --mark 0x20000/0x20000 -j DROP
  COMMIT`
	rulesOfKubernetes = `
  *filter
  :KUBE-FORWARD -
- :WEAVE-NPC -
- :WEAVE-NPC-DEFAULT -
- :WEAVE-NPC-EGRESS -
- -A INPUT -i weave -j WEAVE-NPC-EGRESS
- -A FORWARD -o weave -m comment --comment first -j WEAVE-NPC
- -A FORWARD -o weave -m state --state NEW -j NFLOG --nflog-group 86
  -A FORWARD -o weave -m state --state NEW -j NFLOG --nflog-group 5
- -A FORWARD -o weave -j DROP
  -A FORWARD -s 192.0.2.0/24 -o weave -j DROP
  -A FORWARD -j KUBE-FORWARD
  -A KUBE-FORWARD -m mark --mark 0x4000/0x4000 -j ACCEPT
- -A WEAVE-NPC -m state --state NEW -j WEAVE-NPC-DEFAULT
- -A WEAVE-NPC-DEFAULT -m set --match-set weave-;a$b]c!d(e*f|g{h~i?j^k=l% dst -j ACCEPT
  COMMIT`
	rulesThatDropByPolicy = `
  *filter
  :FORWARD DROP [5:500]
- :WEAVE-NPC -
- -A FORWARD -o weave -j WEAVE-NPC
- -A FORWARD -o weave -j DROP -c 1 1
+ -A FORWARD -i weave -o weave -j ACCEPT -c 1 1
  -A FORWARD -i weave ! -o weave -j ACCEPT
  -A FORWARD -o weave -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
- -A WEAVE-NPC -j ACCEPT
  COMMIT`
)

// kernelTest is a test whose goroutine is in a network namespace of its own.
type kernelTest struct{ *testing.T }

func newKernelTest(t *testing.T) kernelTest {
	k := kernelTest{t}
	t.Setenv("XTABLES_LOCKFILE", filepath.Join(t.TempDir(), "lock"))
	ns, err := vns.GetFromPath(nstest.New(t, nil))
	k.must(err)
	defer ns.Close()
	runtime.LockOSThread() // the thread ends with the test
	k.must(vns.Set(ns))
	return k
}

func (k kernelTest) must(err error) {
	k.Helper()
	if err != nil {
		k.Fatal(err)
	}
}

func (k kernelTest) same(want, got string) {
	k.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		k.Errorf("(-want +got):\n%s", diff)
	}
}

func (k kernelTest) run(command, input string) string {
	k.Helper()
	words := strings.Fields(command)
	cmd := exec.Command(words[0], words[1:]...)
	if cmd.Err != nil {
		skip.Because(k, "no", words[0])
	}
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	if err != nil {
		k.Fatalf("%s: %v: %s", command, err, out)
	}
	return string(out)
}

// restore loads the lines of rules that begin with one of marks, each rule with its own counters, and returns the result of save.
func (k kernelTest) restore(backend, rules, marks string) string {
	var input strings.Builder
	for i, line := range strings.Split(rules, "\n")[1:] {
		if strings.Contains(line, " -A ") && !strings.Contains(line, " -c ") {
			line += fmt.Sprintf(" -c %d %d", i, 100*i)
		} else if strings.HasSuffix(line, " -") {
			line += " [0:0]"
		}
		if strings.Contains(marks, line[:1]) {
			fmt.Fprintln(&input, line[2:])
		}
	}
	k.run("iptables-"+backend+"-restore -c", input.String())
	return k.save(backend)
}

func (k kernelTest) save(backend string) string {
	lines := strings.Split(k.run("iptables-"+backend+"-save -c", ""), "\n")
	return strings.Join(slices.DeleteFunc(lines, func(l string) bool { return strings.HasPrefix(l, "#") }), "\n")
}

func TestRemoveRules(t *testing.T) {
	for _, c := range []struct{ title, backends, rules, masqueraded string }{
		{"docker", "nft legacy", rulesOfDocker, "[10.32.0.0/12 10.2.1.0/24]"},
		{"ipsec", "nft legacy", rulesOfIPsec, "[]"},
		{"kubernetes", "nft legacy", rulesOfKubernetes, "[]"},
		{"policy DROP", "legacy", rulesThatDropByPolicy, "[]"},
	} {
		for backend := range strings.FieldsSeq(c.backends) {
			t.Run(c.title+"/"+backend, func(t *testing.T) {
				k := newKernelTest(t)
				k.run("ipset restore", `create weave-;a$b]c!d(e*f|g{h~i?j^k=l% hash:ip comment
add weave-;a$b]c!d(e*f|g{h~i?j^k=l% 10.32.0.2 comment pod
create weave-0123456789abcdefghijklmn list:set comment
add weave-0123456789abcdefghijklmn weave-;a$b]c!d(e*f|g{h~i?j^k=l%
create weaver-no-masq-local hash:net
create weave-peers hash:ip
`)
				removed, freed := k.restore(backend, c.rules, " +"), k.restore(backend, c.rules, " -")
				k.restore(backend, c.rules, " -i")
				subnets, err := masqueradedSubnets()
				k.must(err)
				k.same(c.masqueraded, fmt.Sprint(subnets))
				for range 2 {
					k.must(freeTunnel())
					k.same(freed, k.save(backend))
				}
				k.restore(backend, c.rules, " -i")
				for range 2 {
					k.must(removeRules(7000))
					k.same(removed, k.save(backend))
					k.same("weave-peers\n", k.run("ipset list -n", ""))
				}
			})
		}
	}
}

func TestKernelWithoutWeaveNet(t *testing.T) {
	k := newKernelTest(t)
	k.run("ip link add datapath type bridge", "")
	k.run("ip link add vxlan-6784 master datapath type vxlan id 1 dstport 6784", "")
	describe := func() string {
		tables, _ := os.ReadFile("/proc/thread-self/net/ip_tables_names")
		return string(tables) + k.save("nft") + k.run("ip link", "")
	}
	before := describe()
	k.must(freeTunnel())
	k.must(removeRules(6783))
	k.must(removeDatapath())
	k.same(before, describe())
}

func FuzzLegacyTable(f *testing.F) {
	const legacyHeadSize, legacyExtensionSize = 112, 32
	entry := func(target string, info []byte) []byte {
		b := make([]byte, legacyExtensionSize+8)
		binary.NativeEndian.PutUint16(b, uint16(len(b)))
		copy(b[2:], target)
		copy(b[legacyExtensionSize:], info)
		return append(legacyBytes(legacyHead{Target: legacyHeadSize, Size: uint16(legacyHeadSize + len(b))}), b...)
	}
	accept := entry("", legacyBytes(legacyAccept))
	f.Add(slices.Concat(entry("", legacyBytes(uint32(3*len(accept)))), accept, entry("ERROR", []byte("WEAVE")), accept, entry("ERROR", []byte("ERROR"))))
	f.Fuzz(func(t *testing.T, data []byte) {
		table, err := parseLegacy(xtables.Info{Hooks: 1 << 2}, slices.Clone(data))
		if err != nil {
			return
		}
		head, data, kept := table.without(iptRemoval{chains: table.oldChains(""), rules: table.looseRules(6783)})
		rest, err := parseLegacy(xtables.Info{Hooks: head.Hooks, Starts: head.Starts}, data)
		if err != nil || len(rest.entries) != len(kept) || int(head.Size) != len(data) {
			t.Fatalf("%d entries in %d bytes are read as %+v, %v", len(kept), head.Size, rest, err)
		}
	})
}
