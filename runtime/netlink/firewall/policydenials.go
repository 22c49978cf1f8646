package firewall

import (
	"errors"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/nft"
	"weave.example/weave/stack/tally"
)

// deniedSet counts the packets that a policy's rules deny. Its elements last until they have been read, so a daemon also learns of the
// denials of the last hour without one. Their expiry gives the time of the last packet.
var deniedSet = tallySet{name: "denied", kind: tally.Denied, parts: 4, packets: true, bytes: true, timeout: time.Hour}

// denialSets is the tally of a policy's table.
var denialSets = []tallySet{deniedSet, deniedSet.bare(), missedSet}

// drop returns the verdict for a packet that must not pass unless the policy is only audited.
func (p *program) drop() nft.Expr {
	if p.policy.Audit {
		return nft.Accept()
	}
	return nft.Drop()
}

// denied generates the chain for a first packet that the rules deny. An audit tracks its flow, so that the replies are no denials. Of TCP it
// takes only what surely comes from the client, because enforcement would cut a connection that is tracked in the wrong direction.
func (p *program) denied(f *family) {
	c := f.set("denied")
	if p.policy.Audit {
		const tcpPSH = 8
		audited := f.set("audited")
		p.rule(c, f.opens(), nft.Goto(audited))
		p.rule(c, f.loadFlags(tcpFIN|tcpSYN|tcpRST|tcpPSH), nft.Is(f.spare(), tcpPSH), f.ephemeral(false), nft.Goto(audited))
		p.rule(c, f.protoIs(unix.IPPROTO_TCP), nft.Goto(f.set("needed")))
		p.rule(c, nft.Goto(audited))
		p.rule(audited, p.record(f, false))
		p.rule(audited, nft.Goto(f.set("allowed")))
		return
	}
	p.rule(c, p.record(f, false))
	p.rule(c, nft.Drop())
}

// record generates a chain that counts a denied packet, or with back a denied reply, and returns the jump to it.
func (p *program) record(f *family, back bool) nft.Expr {
	c := f.set("record")
	if back {
		c = f.set("recordback")
	}
	if p.chain(c); !p.unrecorded {
		bare := deniedSet.bare().create(f, nft.Seq(f.noPorts(), f.ends(back)), nft.Return(), nft.Return())
		for _, rule := range append(bare, deniedSet.create(f, f.tallyKey(back), nft.Return(), nft.Return())...) {
			p.rule(c, rule)
		}
	}
	return nft.Jump(c)
}

// readDenials returns the denials since the last call.
func (t *policyTable) readDenials() ([]tally.Count, error) {
	unread := t.unread
	if t.unread = nil; t.written == nil {
		return unread, nil
	}
	if t.unrecorded {
		return unread, errors.New("the kernel cannot record denials; load its module nft_limit and launch weave again")
	}
	conn, err := nft.Open(t.fw.ns)
	if err != nil {
		return unread, err
	}
	defer conn.Close()
	if t.denials == nil {
		t.denials = tallyReader{}
	}
	list, err := t.denials.read(conn, t.table(), denialSets, t.fw.commit)
	if errors.Is(err, unix.ENOENT) { // another program has just flushed the table
		err = nil
	}
	return append(unread, list...), err
}

// Denials returns the packets that the policies of this bridge have denied since the last call.
func (fw *Firewall) Denials() ([]tally.Count, error) {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	list, err := fw.policy.readDenials()
	for _, t := range fw.pods {
		more, failed := t.readDenials()
		list, err = append(list, more...), errors.Join(err, failed)
	}
	return list, err
}
