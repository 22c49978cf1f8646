package netnstests

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"weave.example/weave/netns-tests/lab"
)

const (
	productionPolicy = "deny * -> * udp 9\ndefault allow\n"
	trialPolicy      = "# a trial\ndefault deny\n"
)

// joinPasts holds the rows of TestJoinTable. A lone host allocates from 10.32.0.1 on, so the order of the rows decides what conflicts.
var joinPasts = []joinPast{
	{"busy", "10.32", func(m *meeting) []joinRow {
		return []joinRow{
			m.policyRow("policy-cleared", productionPolicy, ""),
			m.addressRow(), m.exposedRow(), m.clientsRow(), m.harmlessRow(),
			m.unusedNetworkRow("network-same-name", "shop", "10.9.1.0/24", "shop", "10.8.1.0/24"),
			m.unusedNetworkRow("network-overlapping", "mail", "10.9.2.0/24", "sketch", "10.9.2.0/23"),
			m.usedNetworkRow(), m.identicalNetworkRow(),
			m.nameRow("name", "redis", 1), m.nameRow("single-service", "ledger", 2, "weave.single"),
			m.addedNameRow(), m.ringRow(),
		}
	}},
	{"idle", "10.32", func(m *meeting) []joinRow {
		return []joinRow{m.policyRow("policy-default-deny", productionPolicy, trialPolicy), m.ringRow(), m.formerPeerRow(), m.passwordsRow()}
	}},
	{"elsewhere", "10.48", func(m *meeting) []joinRow {
		theirs := trialPolicy
		if !m.way.invited { // a denial that protects a container keeps the host out; see TestJoinOpensNoContainers
			theirs = "# a trial\ndefault allow\n"
		}
		return []joinRow{m.policyRow("policy-none-in-network", "", theirs), m.usedRangeRow(), m.ringRow()}
	}},
}

// allPrint waits until a command prints a match of a regular expression on each of the hosts.
func allPrint(t *testing.T, hosts []*lab.Host, want string, args ...string) {
	t.Helper()
	for _, h := range hosts {
		prints(t, want, h.Weave, args...)
	}
}

// onlyText returns the regular expression for exactly this output.
func onlyText(text string) string { return "^" + regexp.QuoteMeta(strings.TrimSpace(text)) + "$" }

// noneMentions waits until a command's output lacks a text on each of the hosts.
func noneMentions(t *testing.T, hosts []*lab.Host, text string, args ...string) {
	t.Helper()
	for _, h := range hosts {
		eventually(t, settle, func() error {
			if r := h.Weave(args...); r.RC != 0 || strings.Contains(r.Stdout, text) {
				return fmt.Errorf("host%d mentions %q: %v", h.Index, text, r)
			}
			return nil
		})
	}
}

// policyRow gives the network a policy, or none. The newcomer has set theirs or, if that is empty, has cleared trialPolicy.
func (m *meeting) policyRow(name, ours, theirs string) joinRow {
	m.guarded = ours != ""
	return joinRow{
		name: name,
		network: func(t *testing.T) {
			if ours != "" {
				good(t, m.one.Policy(ours))
			}
		},
		past: func(t *testing.T) {
			good(t, m.newcomer.Policy(cmp.Or(theirs, trialPolicy)))
			if theirs == "" {
				run(t, m.newcomer, "policy", "clear")
			}
		},
		kept: func(t *testing.T) { allPrint(t, m.members(), onlyText(ours), "policy", "show") },
		joined: func(t *testing.T) {
			prints(t, onlyText(ours), m.newcomer.Weave, "policy", "show")
			noneMentions(t, m.all(), "overruled", "policy", "status")
			bad(t, m.newcomer.Weave("policy", "undo"), "policy")
			if theirs == "" {
				return
			}
			said := m.result.Stderr
			if m.way.name == "connect-on-member" { // no command has run on the newcomer
				said = m.newcomer.Weave("status").Stdout
			}
			for _, path := range regexp.MustCompile(regexp.QuoteMeta(m.newcomer.StateDir)+`/[\w./-]*\w`).FindAllString(said, -1) {
				if text, _ := os.ReadFile(path); string(text) == theirs {
					must(t, os.Remove(path)) // it is a problem if no command has named it
					return
				}
			}
			t.Errorf("no file with the old policy is named in:\n%s", said)
		},
	}
}

// cutOff checks that the newcomer reports a container, and that this does not reach one of the network.
func (m *meeting) cutOff(t *testing.T, name string, to *lodger) {
	if m.way.refuses { // it was removed
		return
	}
	prints(t, `\b`+name+`\b`, m.newcomer.Weave, "status")
	if _, err := m.theirs[name].Ping(to.addr, 56, 200*time.Millisecond); err == nil {
		t.Errorf("%s reaches %s", name, to.addr)
	}
}

// sameAddress fails unless the newcomer was given the address that its row is about.
func sameAddress(t *testing.T, got, want string) {
	t.Helper()
	if got != want {
		t.Fatalf("got the address %s, but the row needs %s", got, want)
	}
}

// addressRow attaches a container with the server's address. It gets another.
func (m *meeting) addressRow() joinRow {
	var twin *lab.NS
	return joinRow{
		name:     "address",
		conflict: []string{"twin", "server"},
		past: func(t *testing.T) {
			twin = resident(t, m.one.Lab().ID+"twin")
			sameAddress(t, good(t, m.newcomer.Weave("attach", twin.Name)), "10.32.0.1")
		},
		resolve: func(t *testing.T) { run(t, m.newcomer, "detach", twin.Name) },
		kept:    func(t *testing.T) { allPrint(t, m.members(), onlyText("10.32.0.1"), "dns-lookup", "server") },
		joined: func(t *testing.T) {
			if m.way.refuses { // it was detached
				return
			}
			eventually(t, settle, func() error {
				if now, _ := look(t, twin, "ethwe"); len(now.Addrs) != 1 || now.Addrs[0] == "10.32.0.1/12" {
					return fmt.Errorf("it has %v: %v", now.Addrs, m.newcomer.Weave("status"))
				}
				return nil
			})
			pingsFrom(t, twin, "10.32.0.1", settle)
		},
	}
}

// exposedRow gives the newcomer itself the sender's address.
func (m *meeting) exposedRow() joinRow {
	return joinRow{
		name: "exposed-address",
		past: func(t *testing.T) { sameAddress(t, good(t, m.newcomer.Weave("expose")), "10.32.0.2") },
		joined: func(t *testing.T) {
			noneMentions(t, []*lab.Host{m.newcomer}, " 10.32.0.2/", "ps")
			pingsFrom(t, m.newcomer.NS, "10.32.0.2", settle)
		},
	}
}

// clientsRow gives the newcomer one client with a container's address, one with a client's name, and one without a conflict.
func (m *meeting) clientsRow() joinRow {
	var laptop string
	return joinRow{
		name: "clients",
		network: func(t *testing.T) {
			m.start(t, m.one, "printer", "", "10.32.0.3")
			good(t, m.one.Weave("client", "add", "--subnet=10.33.1.0/24", "laptop"))
			laptop = prints(t, ".", m.one.Weave, "dns-lookup", "laptop")
		},
		past: func(t *testing.T) {
			good(t, m.newcomer.Weave("client", "add", "phone"))
			sameAddress(t, prints(t, ".", m.newcomer.Weave, "dns-lookup", "phone"), "10.32.0.3")
			good(t, m.newcomer.Weave("client", "add", "--subnet=10.33.2.0/24", "laptop"))
			good(t, m.newcomer.Weave("client", "add", "--subnet=10.33.3.0/24", "tablet"))
		},
		kept: func(t *testing.T) {
			allPrint(t, m.members(), onlyText(laptop), "dns-lookup", "laptop")
			pings(t, m.ours["server"].Container, "10.32.0.3", soon)
		},
		joined: func(t *testing.T) {
			prints(t, onlyText(laptop), m.newcomer.Weave, "dns-lookup", "laptop")
			if m.way.invited { // its file depends on the old password
				if !strings.Contains(m.result.Stderr, "tablet is removed") {
					t.Errorf("the end of a client is not reported: %v", m.result)
				}
			} else {
				allPrint(t, m.all(), "tablet", "client", "list")
			}
			noneMentions(t, m.all(), "10.32.0.3", "client", "list")
			noneMentions(t, m.all(), "10.33.2.", "client", "list")
		},
	}
}

// harmlessRow gives the newcomer a network, containers and names that come along.
func (m *meeting) harmlessRow() joinRow {
	return joinRow{
		name: "not-conflicting",
		past: func(t *testing.T) {
			m.create(t, m.newcomer, "wiki", "10.8.9.0/24")
			m.start(t, m.newcomer, "pages", "wiki", "")
			m.start(t, m.newcomer, "diary", "", "10.32.8.9", "weave.single")
		},
		joined: func(t *testing.T) {
			m.serves(t, m.two, "wiki", "10.8.9.0/24", m.theirs["pages"])
			allPrint(t, m.all(), onlyText("10.32.8.9"), "dns-lookup", "diary")
			pings(t, m.ours["sender"].Container, "10.32.8.9", settle)
		},
	}
}

// serves checks that a host lists a network without a fault, and that a new container in it reaches another.
func (m *meeting) serves(t *testing.T, h *lab.Host, network, subnet string, other *lodger) {
	t.Helper()
	prints(t, `(?m)^`+network+` +`+subnet+` +\d+ +[\w(), ]+$`, h.Weave, "status", "networks")
	c := m.start(t, h, fmt.Sprint("probe", len(m.ours)+len(m.theirs)), network, "")
	if c.addr == other.addr {
		t.Errorf("%s is given out twice", c.addr)
	}
	pings(t, c.Container, other.addr, settle)
}

// unusedNetworkRow gives the members a network with a container, and the newcomer an empty one.
func (m *meeting) unusedNetworkRow(name, network, subnet, theirs, theirSubnet string) joinRow {
	resident := network + "-app"
	return joinRow{
		name: name,
		network: func(t *testing.T) {
			m.create(t, m.one, network, subnet)
			m.start(t, m.one, resident, network, "")
		},
		past: func(t *testing.T) { m.create(t, m.newcomer, theirs, theirSubnet) },
		kept: func(t *testing.T) { m.serves(t, m.two, network, subnet, m.ours[resident]) },
		joined: func(t *testing.T) {
			m.serves(t, m.newcomer, network, subnet, m.ours[resident])
			if theirSubnet != subnet {
				noneMentions(t, m.all(), theirSubnet, "status", "networks")
			}
		},
	}
}

// inhabit adds a conflicting container to the newcomer's network of a row. yielded checks what has become of it.
func (m *meeting) inhabit(row joinRow, network, name, rival string, yielded func(*testing.T, string, *lodger)) joinRow {
	used := row
	used.conflict = []string{name, rival}
	used.past = func(t *testing.T) {
		row.past(t)
		m.start(t, m.newcomer, name, network, "")
	}
	used.joined = func(t *testing.T) {
		yielded(t, name, m.ours[network+"-app"])
		row.joined(t)
	}
	return used
}

func (m *meeting) usedNetworkRow() joinRow {
	row := m.unusedNetworkRow("network-in-use", "blog", "10.9.4.0/24", "blog", "10.8.4.0/24")
	return m.inhabit(row, "blog", "draft", "blog", m.cutOff)
}

func (m *meeting) identicalNetworkRow() joinRow {
	row := m.unusedNetworkRow("network-identical", "chat", "10.9.5.0/24", "chat", "10.9.5.0/24")
	return m.inhabit(row, "chat", "lurker", "chat-app", func(t *testing.T, name string, rival *lodger) {
		sameAddress(t, m.theirs[name].addr, rival.addr)
		m.cutOff(t, name, rival) // only its engine can give it another address
	})
}

// nameRow gives both sides a container of one name, with different addresses.
func (m *meeting) nameRow(row, name string, number int, labels ...string) joinRow {
	ours := fmt.Sprint("10.32.9.", number)
	return joinRow{
		name:     row,
		conflict: []string{name, "host2"},
		network:  func(t *testing.T) { m.start(t, m.two, name, "", ours, labels...) },
		past:     func(t *testing.T) { m.start(t, m.newcomer, name, "", fmt.Sprint("10.32.8.", number), labels...) },
		kept: func(t *testing.T) {
			allPrint(t, m.members(), onlyText(ours), "dns-lookup", name)
			noneMentions(t, m.members(), name, "status")
		},
		joined: func(t *testing.T) {
			m.cutOff(t, name, m.ours[name])
			prints(t, onlyText(ours), m.newcomer.Weave, "dns-lookup", name)
		},
	}
}

// addedNameRow gives both sides a name that belongs to no container.
func (m *meeting) addedNameRow() joinRow {
	return joinRow{
		name:    "added-name",
		network: func(t *testing.T) { run(t, m.one, "dns-add", "192.0.2.1", "-h", "bank.weave.local") },
		past:    func(t *testing.T) { run(t, m.newcomer, "dns-add", "192.0.2.3", "-h", "bank.weave.local") },
		kept:    func(t *testing.T) { allPrint(t, m.members(), onlyText("192.0.2.1"), "dns-lookup", "bank") },
	}
}

// keepsRange reports whether the newcomer stays with a range that is not the network's. Only an invitation changes its options.
func (m *meeting) keepsRange() bool { return !m.way.invited && m.block != "10.32" }

// ringRow gives the newcomer a ring in the default range. Afterwards all hosts allocate from the network's.
func (m *meeting) ringRow() joinRow {
	return joinRow{
		name: "ring-and-range",
		past: func(t *testing.T) { run(t, m.newcomer, "prime") },
		joined: func(t *testing.T) {
			hosts := m.all()
			if m.keepsRange() {
				hosts = m.members()
			}
			allPrint(t, hosts, "Range: "+m.block+".0.0/12", "status")
			for _, h := range hosts {
				c := m.start(t, h, fmt.Sprint("fresh", h.Index), "", "")
				pings(t, m.ours["server"].Container, c.addr, settle)
			}
			if !m.keepsRange() {
				allPrint(t, hosts, "No disagreement", "ipam", "check")
			}
		},
	}
}

func (m *meeting) usedRangeRow() joinRow {
	return joinRow{
		name:     "range-in-use",
		conflict: []string{"stray", m.block + ".0.0/12"},
		past:     func(t *testing.T) { m.start(t, m.newcomer, "stray", "", "") },
		joined: func(t *testing.T) {
			if m.keepsRange() {
				prints(t, "Incompatible IP allocation ranges", m.newcomer.Weave, "status")
			} else {
				m.cutOff(t, "stray", m.ours["server"])
			}
		},
	}
}

// formerPeerRow lets the newcomer remove a peer with a member's name, as if that machine had been reinstalled. Without an invitation, a
// host that had a peer is an equal, and so has no such past.
func (m *meeting) formerPeerRow() joinRow {
	return joinRow{
		name: "removals",
		past: func(t *testing.T) {
			if !m.way.invited {
				return
			}
			launch(t, m.former, m.password(), secondHostName, m.newcomer.IP)
			waitMesh(t, m.newcomer, m.former)
			good(t, m.newcomer.Weave("remove", "--force", "host4"))
			good(t, m.former.Weave("stop"))
		},
		joined: func(t *testing.T) { consistsOf(t, m.all()...) },
	}
}

// passwordsRow checks that a password of the newcomer opens no member.
func (m *meeting) passwordsRow() joinRow {
	var ids []string
	return joinRow{
		name:    "passwords",
		network: func(t *testing.T) { ids = acceptedBy(t, m.one, 2, 2) },
		past: func(t *testing.T) {
			if !m.way.invited {
				good(t, m.newcomer.Weave("password", "add", "trial"))
			}
		},
		joined: func(t *testing.T) {
			counts := []int{3}
			if !m.way.invited && !m.way.stopped { // the newcomer alone accepts its own, until its next launch
				counts = append(counts, 1)
			}
			for _, h := range m.members() {
				if now := acceptedBy(t, h, 3, counts...); now[0] != ids[0] {
					t.Errorf("host%d accepts the password %s instead of %s", h.Index, now, ids)
				}
			}
		},
	}
}
