package firewall

import (
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/nft"
	"weave.example/weave/stack/tally"
)

// The table of an Observer counts frames as filter.Observe does, and changes no verdict. It sees each frame once as it enters the bridge:
// after the guard, and before the policy and the host's NAT.
//
//	prerouting, output
//	  └► tcp4       counts the segments of known services; a lookup adds to the element's counter (Linux 5.7)
//	       └► rest4 counts all other packets, and creates elements in the chains named new…
//
// After ObserveAfterNAT, prerouting leaves the packets from clients' ports to the chain translated, which follows br_netfilter. A request to
// a Service of Kubernetes then has the address of its pod, as the reply has before the NAT.
var (
	seenSet   = tallySet{name: "seen", kind: tally.Seen, parts: 4, bytes: true, keep: tally.Size / 2}
	begunSet  = tallySet{name: "begun", kind: tally.Seen, parts: 4, packets: true, keep: tally.Size / 2}
	midwaySet = tallySet{name: "midway", kind: tally.Midway, parts: 5, packets: true, bytes: true, keep: tally.Size / 2}

	observerSets  = []tallySet{seenSet, begunSet, seenSet.bare(), begunSet.bare(), midwaySet, missedSet}
	observerHooks = []string{"prerouting", "output"}
)

const (
	translatedChain    = "translated"
	translatedPriority = 1 // br_netfilter has 0
)

// ObserveAfterNAT makes later Observers count requests by the destination that the host's NAT gives them.
func (fw *Firewall) ObserveAfterNAT() { fw.afterNAT.Store(true) }

func (fw *Firewall) observerTable() nft.Table {
	return nft.Table{Family: nft.FamilyBridge, Name: fw.bridge + "-flows"}
}

// An Observer counts the traffic on a bridge. The Firewall's mutex guards it. If the process dies, the next daemon removes its table.
type Observer struct {
	fw       *Firewall
	byName   bool // see otherBridge
	afterNAT bool
	reader   tallyReader
	readAt   time.Time
	floods   []tally.Key // the flows that are sampled
}

// Observe starts counting. A bridge can have one Observer at a time.
func (fw *Firewall) Observe() (o *Observer, err error) {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	o = &Observer{fw: fw, afterNAT: fw.afterNAT.Load(), readAt: time.Now()}
	for _, o.byName = range []bool{false, true} {
		if err = o.write(); err == nil {
			fw.observer = o
			return o, nil
		}
	}
	return nil, fmt.Errorf("the kernel needs nf_tables for bridges, and the module nft_limit: %w", err)
}

// Close stops counting.
func (o *Observer) Close() {
	o.fw.mu.Lock()
	defer o.fw.mu.Unlock()
	o.fw.observer = nil
	_ = o.fw.repairObserver() // the next repair tries again
}

// repairObserver rewrites the Observer's table if it is damaged or a copy. Without an Observer it removes the table.
func (fw *Firewall) repairObserver() error {
	if fw.observer != nil {
		return fw.observer.repair()
	}
	seen, err := nft.Inspect(fw.ns, fw.observerTable())
	if err != nil || !seen.Exists { // a kernel without nf_tables has no table
		return nil
	}
	b := fw.observerTable().Batch()
	b.DelTable()
	return fw.commit(b)
}

func (o *Observer) repair() error {
	if intact, err := nft.Intact(o.fw.ns, o.content()); intact || err != nil {
		return err
	}
	return o.write()
}

// write replaces the table, whose counts begin at zero.
func (o *Observer) write() error {
	if err := o.fw.commit(o.content()); err != nil {
		return err
	}
	o.reader = tallyReader{}
	return nil
}

// Read returns the traffic since the last call.
func (o *Observer) Read() ([]tally.Count, error) {
	o.fw.mu.Lock()
	defer o.fw.mu.Unlock()
	if err := o.repair(); err != nil { // the counts of a copy are old
		return nil, err
	}
	conn, err := nft.Open(o.fw.ns)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	list, err := o.reader.read(conn, o.fw.observerTable(), observerSets, o.fw.commit)
	if errors.Is(err, unix.ENOENT) { // another program has just flushed the table
		err = nil
	}
	return o.sample(list, time.Now()), err
}

// content returns the batch that replaces the table.
func (o *Observer) content() *nft.Batch {
	b := o.fw.observerTable().Batch()
	b.DropTable()
	b.AddTable()
	addTally(b, observerSets)
	for _, f := range families {
		f.observe(b)
	}
	for _, hook := range observerHooks {
		b.AddBaseChain(hook, nft.Hook{Num: policyHooks[hook], Priority: policyPriority - 1})
	}
	if o.afterNAT {
		b.AddBaseChain(translatedChain, nft.Hook{Num: nft.Prerouting, Priority: translatedPriority})
	}
	o.writeHooks(b, o.floods)
	return b
}

// writeHooks replaces the rules of the base chains.
func (o *Observer) writeHooks(b *nft.Batch, floods []tally.Key) {
	write := func(chain string, only, except nft.Expr) {
		b.FlushChain(chain)
		if except != nil {
			b.Rule(chain, except, nft.Accept())
		}
		for _, k := range floods {
			b.Rule(chain, unsampled(k, false), nft.Accept())
			b.Rule(chain, unsampled(k, true), nft.Accept())
		}
		b.Rule(chain, o.fw.otherBridge(chain, o.byName), nft.Accept())
		for _, f := range families {
			b.Rule(chain, nft.EtherType(f.etherType), only, nft.Goto(f.set("tcp")))
		}
	}
	var requests nft.Expr
	if o.afterNAT {
		requests = nft.Seq(nft.Transport(0, 2, nft.R0), nft.Compare(unix.NFT_CMP_GTE, nft.R0, nft.U16(tally.FirstEphemeral)...))
		write(translatedChain, requests, nil)
	}
	write("prerouting", nil, requests)
	write("output", nil, nil)
}

// observe adds the chains of one IP version.
func (f *family) observe(b *nft.Batch) {
	accept := nft.Accept()
	begun := nft.Seq(nft.CountBy(f.set(begunSet.name)), accept)
	chain := func(name string, rules ...nft.Expr) nft.Expr {
		b.AddChain(f.set(name))
		for _, rule := range rules {
			b.Rule(f.set(name), rule)
		}
		return nft.Goto(f.set(name))
	}
	forth := f.tallyKey(false)
	back := nft.Seq(f.tallyKey(true), nft.Transport(2, 2, f.spare())) // fails for a packet with only one port
	known := nft.InSet(f.set(seenSet.name), nft.R0)
	toClient, fromClient := f.ephemeral(true), f.ephemeral(false)

	newFirst := chain("newfirst", seenSet.create(f, forth, begun, accept)...)
	newReply := chain("newreply", seenSet.create(f, back, accept, accept)...)
	seenBare := seenSet.bare()
	knownBare := nft.InSet(f.set(seenBare.name), nft.R0)
	begunBare := nft.Seq(nft.CountBy(f.set(begunSet.bare().name)), accept)
	newBare := chain("newbare", seenBare.create(f, f.ends(false), begunBare, accept)...)
	bare := chain("bare",
		nft.Seq(f.icmpIs(f.echo), newBare),
		nft.Seq(f.icmpIs(f.echoReply), chain("newecho", seenBare.create(f, f.ends(true), accept, accept)...)),
		nft.Seq(f.protoIs(f.icmp), accept),
		nft.Seq(f.protoIs(unix.IPPROTO_IGMP), accept),
		nft.Seq(f.ends(false), knownBare, begunBare),
		nft.Seq(f.ends(true), knownBare, accept),
		newBare)
	rest := chain("rest",
		nft.Seq(f.noPorts(), bare),
		nft.Seq(forth, known, begun),
		nft.Seq(f.opens(), newFirst),
		nft.Seq(back, known, accept),
		nft.Seq(toClient, newReply),
		newFirst)
	chain("tcp",
		nft.Seq(f.laterFragment(), accept), // Linux 6.1 would take its data for ports
		nft.Seq(nft.L4Proto(f.spare()), nft.IsNot(f.spare(), unix.IPPROTO_TCP), rest),
		nft.Seq(f.opens(), rest),
		nft.Seq(forth, known, accept),
		nft.Seq(back, known, accept),
		nft.Seq(f.tcpFlags(tcpFIN|tcpRST, true), accept),
		nft.Seq(f.tcpFlags(tcpSYN, true), newReply),
		nft.Seq(toClient, newReply),
		nft.Seq(fromClient, chain("newlater", seenSet.create(f, forth, accept, accept)...)),
		chain("newmidway", midwaySet.create(f, nft.Seq(forth, nft.Transport(0, 2, f.keyDport())), accept, accept)...))
}
