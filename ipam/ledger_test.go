package ipam

import (
	"encoding/hex"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"weave.example/weave/peer"
)

func nameBytes(i int) []byte {
	name := simName(i)
	return name[:]
}

func inTestRange(m *WireMessage) *WireMessage {
	m.RangeStart = 0x0a200000
	m.RangeBits = 24
	return m
}

// tell delivers a message to the first host.
func (n *network) tell(from int, m *WireMessage) {
	n.step(n.hosts[0], Message{From: simName(from), Data: marshal(inTestRange(m))})
}

// All peers must derive the same tickets.
func TestGoldenTickets(t *testing.T) {
	for _, line := range []string{
		"10.32.0.0/12 172.18.0.2/16 10.32.0.41 10.39.121.218",
		"10.32.0.0/12 192.168.7.200/24 10.44.138.206 10.36.4.127",
		"10.32.0.0/12 172.19.0.30/28 10.46.115.204 10.37.237.125",
		"10.32.0.0/12 11.200.3.4/8 10.40.3.4 10.47.124.181",
		"10.32.0.0/12 fd00::2/64 10.34.94.94 10.41.216.15",
		"10.32.0.0/12 10.32.0.9/25 10.32.0.9 10.32.0.9",
		"10.32.0.0/24 172.18.0.2/16 10.32.0.2 10.32.0.179",
		"10.32.0.0/24 192.168.7.200/24 10.32.0.200 10.32.0.121",
		"10.32.0.0/24 172.19.0.30/28 10.32.0.236 10.32.0.157",
		"10.32.0.0/24 11.200.3.4/8 10.32.0.4 10.32.0.181",
		"10.32.0.0/24 fd00::2/64 10.32.0.94 10.32.0.15",
		"10.32.0.0/24 10.32.0.9/25 10.32.0.9 10.32.0.9",
	} {
		f := strings.Fields(line) // the range, the address, and its first tickets
		for after, want := range f[2:] {
			if got := Ticket(netip.MustParsePrefix(f[0]), netip.MustParsePrefix(f[1]), uint32(after)); got.String() != want {
				t.Errorf("%s: ticket %d is %s", line, after, got)
			}
		}
	}
}

// loanMessage has all fields of loans and roles.
func loanMessage() *WireMessage {
	one := place{0x0a200005, netip.MustParsePrefix("172.18.0.5/24")}.wire()
	one.Name = "db"
	one.Asked = 3
	return &WireMessage{
		Role: uint32(roleEphemeral), Roles: []*WireRole{mark{4, roleObserver}.wire(simName(0))}, RolesSum: 9, LoansWanted: true,
		Loans:    &WireLoans{Borrower: nameBytes(1), Incarnation: 1, Version: 7, Complete: 6, Timeout: 100, Loans: []*WireLoan{one}, Confirm: true},
		Accounts: []*WireLoans{{Borrower: nameBytes(2), Loans: []*WireLoan{{Number: 0x0a200006}}}},
		Verdict:  &WireVerdict{Version: 2, Complete: 1, Judged: 1, Refused: []*WireLoan{{Number: 0x0a200001, Rival: &WireUser{Name: "web"}}}},
		Ask:      &WireAsk{Start: 0x0a200007, Bits: 32, Borrow: &WireLoans{Version: 8}, Ahead: true, MoreFirst: []uint32{1}, MoreLast: []uint32{2}},
		Answer:   &WireAnswer{Lent: new(uint32(0x0a200008))},
	}
}

func TestGoldenLoanMessage(t *testing.T) {
	const want = "6219150700200a18203a02180840014a04010000005204020000006a052d0800200a9001039a010c0a0602000000000110021804a1010900000000000000aa01260a06020000000002100118072006286432120d0500200a1205ac120005181a02646220033801b20114080210011801220c0d0100200a32051a03776562b80101c2010f0a0602000000000332050d0600200a"
	if got := hex.EncodeToString(marshal(loanMessage())); got != want {
		t.Errorf("message is\n%s, want\n%s", got, want)
	}
}

var loanRecords = map[string]string{
	"account/02:00:00:00:00:09":            "0a060200000000091001180728e0d40332140d0500200a1205ac120005181a02646220032804",
	"borrowed/10.32.0.200/172.18.0.200/24": "0a18646f636b65723a3137322e31382e302e3230302f323423611018",
	"role/02:00:00:00:00:02":               "0a0602000000000210021804",
}

func TestGoldenLoanRecords(t *testing.T) {
	n := served(t, simConfig{hosts: 2, rng: narrow})
	n.kill(1)
	h := n.hosts[0]
	for key, text := range loanRecords {
		h.disk[key], _ = hex.DecodeString(text)
	}
	n.reboot(0)
	n.expectFault(0, time.Second, claimOf(2, "docker:172.18.0.5/24#b", "10.32.0.5/24"), 2, "owned by db")
	if h.core.roleOf(simName(1)) != roleObserver || h.core.accountOf(simName(8)).timeout != time.Minute {
		t.Error("the role or the timeout is lost")
	}
	n.must(0, Free{ID: 2, OwnerID: "docker:172.18.0.200/24#a"}, 2)
	if h.disk["borrowed/10.32.0.200/172.18.0.200/24"] != nil {
		t.Error("the freed address is still saved")
	}
}

func malformedLoans() []*WireMessage {
	list := func(loans ...*WireLoan) *WireLoans { return &WireLoans{Borrower: nameBytes(1), Loans: loans} }
	return []*WireMessage{
		{Loans: &WireLoans{}},
		{Loans: &WireLoans{Borrower: nameBytes(1), Version: maxLoanVersion + 1}},
		{Loans: &WireLoans{Borrower: nameBytes(1), Complete: 1}},
		{Loans: list(&WireLoan{Number: 1})},
		{Loans: list(&WireLoan{Number: 0x0a200001, StandsFor: []byte{1}})},
		{Loans: list(&WireLoan{Number: 0x0a200001, StandsFor: []byte{1, 2, 3, 4, 33}})},
		{Loans: list(make([]*WireLoan, maxLoans+1)...)},
		{Accounts: []*WireLoans{list(&WireLoan{Number: 1})}},
		{Roles: []*WireRole{{Peer: []byte{1}}}},
		{Ask: &WireAsk{Start: 0x0a200001, Bits: 32, MoreFirst: []uint32{1}}},
		{Ask: &WireAsk{Start: 0x0a200001, Bits: 32, Borrow: &WireLoans{Version: maxLoanVersion + 1}}},
	}
}

func TestMalformedLoansAreCounted(t *testing.T) {
	for _, m := range malformedLoans() {
		n := served(t, simConfig{hosts: 2, rng: narrow})
		n.tell(1, m)
		if n.total.BadMessages != 1 || n.total.Given > 0 || len(n.hosts[0].core.ledger.accounts) > 0 {
			t.Errorf("%v: %+v", m, n.total)
		}
	}
}

// The simulated network verifies the size of each message.
func TestFullLedgerFitsInMessages(t *testing.T) {
	n := served(t, simConfig{hosts: 2, rng: narrow})
	for i := 2; i < 6; i++ {
		w := &WireLoans{Borrower: nameBytes(i), Version: maxLoanVersion}
		for j := range maxLoans {
			one := place{0x0a200000 + uint32(j%128), netip.MustParsePrefix(fmt.Sprintf("fd00::%x/64", j))}.wire()
			one.Name = strings.Repeat("n", maxNick)
			one.Asked = maxLoanVersion
			w.Loans = append(w.Loans, one)
		}
		n.tell(i, &WireMessage{Loans: w})
	}
	n.must(0, HandOver{ID: 1}, 1)
	n.run(time.Second)
	if got := n.hosts[1].core.view().Borrowers; len(got) == 0 || got[0].Count != maxLoans {
		t.Errorf("the successor knows of %v", got)
	}
}

func TestSuccessorKnowsAbsentBorrowers(t *testing.T) {
	for seed := range uint64(20) {
		n := served(t, simConfig{seed: seed, hosts: 2, rng: narrow})
		n.tell(8, &WireMessage{Loans: &WireLoans{Borrower: nameBytes(8), Version: 1, Loans: []*WireLoan{{Number: 0x0a200005, Name: "db"}}}})
		n.cfg.loss = 0.3
		n.must(0, HandOver{ID: 1}, 1)
		n.expectFault(1, time.Second, claimOf(2, "a", "10.32.0.5/24"), 2, "owned by db")
	}
}

// A loan outlasts the tombstone of its borrower's earlier incarnation, also when its judge restarts.
func TestLoanOfAReturnedPeer(t *testing.T) {
	const ticket = "docker:172.18.0.5/24#"
	n := served(t, simConfig{hosts: 2, rng: narrow})
	n.must(0, claimOf(2, "a", "10.32.0.5/24"), 2)
	n.must(1, claimOf(2, ticket+"a", "10.32.0.5/24"), 2)
	n.isolate(1)
	n.must(0, Remove{ID: 3, Peer: "host2"}, 3)
	n.isolate(-1)
	n.run(time.Minute)
	n.isolate(1)
	n.reboot(0)
	n.expectFault(0, time.Second, claimOf(2, ticket+"b", "10.32.0.5/24"), 2, "on host2")
}

// A saved second ticket keeps its address from other hosts.
func TestSavedSecondTicket(t *testing.T) {
	const ticket = "docker:172.18.0.5/24#"
	n := served(t, simConfig{hosts: 3, rng: narrow})
	second := Ticket(netip.MustParsePrefix(narrow), standsFor(ticket), 1)
	n.hosts[1].disk[holdingPrefix+second.String()] = marshal(&SavedHolding{Ident: ticket + "a", Bits: 24})
	n.reboot(1)
	n.expectFault(2, 5*time.Second, claimOf(2, ticket+"b", "10.32.0.5/24"), 2, "on host2")
	n.must(1, Free{ID: 2, OwnerID: ticket + "a"}, 2)
	n.run(time.Second)
	n.must(2, claimOf(2, ticket+"b", "10.32.0.5/24"), 2)
}

// A peer does not wait for an ephemeral one, but asks for its loans, as it must after an upgrade.
func TestNoPauseForEphemeralPeers(t *testing.T) {
	n := served(t, simConfig{hosts: 1, rng: narrow, timeout: time.Minute})
	guest := simName(n.addUser())
	h := n.hosts[0]
	delete(h.disk, accountPrefix+guest.String())
	n.start(h)
	n.step(h, Reachable{Peers: map[peer.Name]string{guest: "guest"}, Ephemeral: []peer.Name{guest}})
	if h.core.paused() {
		t.Error("allocation pauses")
	}
	n.run(time.Second)
	if h.core.ledger.accounts[guest] == nil {
		t.Error("the loans are unknown")
	}
}

// A late request or usage report gives nothing to a peer that has handed its space over.
func TestNoGrantAfterHandover(t *testing.T) {
	n := served(t, simConfig{hosts: 2, rng: narrow})
	n.alloc(1, "a", narrow)
	n.must(1, HandOver{ID: 2}, 2)
	n.tell(1, &WireMessage{Use: n.hosts[1].core.usage()})
	n.tell(1, &WireMessage{Role: uint32(roleLasting), Ask: n.hosts[1].core.newAsk(netip.MustParsePrefix(narrow))})
	if n.total.Given > 0 {
		t.Errorf("%d addresses were granted", n.total.Given)
	}
}

// Loans that a peer judges itself do not push others off its list.
func TestLongListKeepsOthersLoans(t *testing.T) {
	n := served(t, simConfig{hosts: 2, rng: narrow})
	const ticket = "10.32.0.200/24"
	n.must(1, claimOf(2, "real", ticket), 2)
	n.must(0, claimOf(2, "docker:172.18.0.200/24#a", ticket), 2)
	c := n.hosts[0].core
	for i := range maxLoans {
		id := fmt.Sprintf("docker:172.20.%d.%d/24#a", i/100, i%100)
		c.held.put(Holding{OwnerID: id, CIDR: netip.PrefixFrom(toAddr(0x0a200000+uint32(i%100)), 24)}, true)
	}
	c.relist()
	n.must(0, Confirm{ID: 2}, 2)
	n.expectFault(1, time.Second, claimOf(2, "docker:172.18.0.200/24#b", ticket), 2, "on host1")
}

func TestKeptAddressesAreNotLent(t *testing.T) {
	n := served(t, simConfig{hosts: 1, rng: "10.32.0.0/29", timeout: time.Minute})
	kept := map[netip.Addr]bool{}
	for i := range uint32(5) {
		kept[toAddr(0x0a200002+i)] = true
	}
	n.step(n.hosts[0], Keep{kept})
	guest := n.addUser()
	if got := n.alloc(guest, "first", n.cfg.rng); got != "10.32.0.1/29" {
		t.Errorf("%s was lent", got)
	}
	n.expectWaiting(guest, "no other lends")
	n.must(guest, claimOf(2, "fixed", "10.32.0.4/29"), 2)
}
