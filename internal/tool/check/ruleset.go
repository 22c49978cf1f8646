package check

import "golang.org/x/sys/unix"

// packet is the first packet of a connection between two hosts. Its addresses, source port and interface are unknown.
type packet struct {
	ipv6  bool
	proto uint8
	port  uint16 // destination
}

const (
	tcpFlags = 0x02 // the packet's TCP flags: SYN
	stateNew = 0x08 // the packet's conntrack state bit
)

func (p packet) tcp() bool { return p.proto == unix.IPPROTO_TCP }

// match says whether a rule applies to a packet. A rule's match is the minimum over its conditions.
type match int

const (
	never match = iota
	maybe       // depends on an unknown field
	always
)

func matchIf(yes bool) match {
	if yes {
		return always
	}
	return never
}

// invertedIf returns the opposite of m if invert is set.
func (m match) invertedIf(invert bool) match {
	if invert {
		return always - m
	}
	return m
}

type verdict int

const (
	proceed verdict = iota // to the next rule
	accept
	drop // or reject
	leave
	jump
	goTo
)

// decision is what one rule does to one packet.
type decision struct {
	match   match
	byPort  bool // the rule tests the destination port
	verdict verdict
	target  string // chain of a jump or goTo
}

// require adds a condition.
func (d *decision) require(m match, byPort bool) {
	d.match, d.byPort = min(d.match, m), d.byPort || byPort
}

// rule is one rule of nftables or iptables.
type rule struct {
	name   string // identifies the rule within its chain, for the user
	decide func(packet) []decision
}

// hook is a base chain.
type hook struct {
	chain string
	drops bool // the chain's policy is drop
}

type table struct {
	name       string // includes the family or program
	ipv4, ipv6 bool
	chains     map[string][]rule
	hooks      []hook
}

// block is a place where a packet is dropped.
type block struct {
	chain     string
	rule      string // "" if no rule allows the packet and the chain drops by default
	sometimes bool   // depends on an unknown field
}

// walk follows one packet through the chains of one hook.
type walk struct {
	table  table
	packet packet

	passed  bool // a rule has accepted some such packets
	allowed bool // a rule that tests the port has accepted them
	blocks  []block
	decided map[visit]bool // caches chain: large rule sets jump to one chain thousands of times
}

// route summarises the conditions under which a packet reached a rule.
type route struct{ sometimes, byPort bool }

type visit struct {
	chain string
	route
}

// blocks returns the places where a hook drops p. A rule that drops only some packets counts only if it tests the port; other such rules
// are block lists.
func (t table) blocks(h hook, p packet) []block {
	w := walk{table: t, packet: p, decided: map[visit]bool{}}
	if !w.chain(h.chain, route{}) && h.drops && !w.allowed {
		w.blocks = append(w.blocks, block{chain: h.chain})
	}
	return w.blocks
}

// chain follows the packet through a chain, and reports whether the chain always accepts or drops it.
func (w *walk) chain(name string, r route) bool {
	v := visit{name, r}
	if _, seen := w.decided[v]; !seen {
		w.decided[v] = false // stops a cycle of jumps
		w.decided[v] = w.rules(name, r)
	}
	return w.decided[v]
}

func (w *walk) rules(chain string, r route) (decided bool) {
	returned := false // some packets have left the chain
	for _, rule := range w.table.chains[chain] {
		for _, d := range rule.decide(w.packet) {
			if d.match == never {
				continue
			}
			here := route{sometimes: r.sometimes || returned || d.match == maybe, byPort: r.byPort || d.byPort}
			ends := false
			switch d.verdict {
			case accept:
				w.passed, w.allowed, ends = true, w.allowed || here.byPort, true
			case drop:
				w.dropped(chain, rule.name, here)
				ends = true
			case jump, goTo:
				ends = w.chain(d.target, here)
			}
			returns := d.verdict == leave || d.verdict == goTo && !ends
			if d.match == always && (ends || returns) {
				return ends && !returned
			}
			returned = returned || returns
		}
	}
	return false
}

func (w *walk) dropped(chain, rule string, r route) {
	switch {
	case r.byPort:
		w.blocks = append(w.blocks, block{chain: chain, rule: rule, sometimes: r.sometimes || w.passed})
	case !r.sometimes && !w.allowed:
		w.blocks = append(w.blocks, block{chain: chain})
	}
}
