package fastdp

import (
	"net/netip"
	"os"
	"slices"
	"sync/atomic"

	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime/encryption"
	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
)

// senderTables returns the two names for a table that repeats the chain postrouting of guardTable. That table has an owner, so a flush of
// the ruleset leaves it. Without it, IPsec would encrypt the packets of any user, and the loopback interface would deliver them in clear.
//
// A daemon takes the name that is free, while the keeper of the previous one still holds the other. So there is no gap at a restart.
func senderTables(bridge string) []nft.Table {
	return []nft.Table{
		nft.Table{Family: nft.FamilyInet, Name: bridge + "-senders-a"}.Owned(),
		nft.Table{Family: nft.FamilyInet, Name: bridge + "-senders-b"}.Owned(),
	}
}

// senderLock is the state of the table of senderTables. The mutex of Devices guards it, but settled may be read without.
type senderLock struct {
	settled atomic.Bool // the table exists, or the kernel cannot have it
	table   nft.Table
	owner   *os.File // open until Path.Close
	keep    func(owner *os.File)
}

const sendersUnlocked = "cannot protect the kernel path against a flush of the ruleset; users of this host could then forge frames"

// IPsec is like xfrm.Kernel.IPsec. Before the first peer it makes the rules about this host's senders proof against a flush.
func (d *Devices) IPsec(port uint16, want []encryption.IPsec) (failed []netip.Addr, err error) {
	if len(want) > 0 && !d.senders.settled.Load() {
		d.mu.Lock()
		failure.Note(d.log, d.lockSenders(), sendersUnlocked)
		d.mu.Unlock()
	}
	return d.Kernel.IPsec(port, want)
}

// lockSenders creates the table of senderTables, if the kernel has owners and can tell senders apart.
func (d *Devices) lockSenders() (err error) {
	if !d.rules.guarded || d.rules.noSenders || !linuxFrom(5, 12) {
		d.senders.settled.Store(d.rules.guarded)
		return nil
	}
	for _, table := range senderTables(d.bridge) {
		b := table.Batch()
		d.senderChain().addTo(b)
		var owner *os.File
		if owner, err = nft.CommitOwned(d.ns, b); err != nil {
			continue
		}
		d.senders.table = table
		d.senders.owner = owner
		d.senders.settled.Store(true)
		d.senders.share()
		return nil
	}
	return err
}

// unlockSenders deletes the table, even if the keeper still holds the owner's file.
func (d *Devices) unlockSenders() error {
	failure.Note(d.log, nil, sendersUnlocked)
	if !d.senders.settled.Swap(false) || d.senders.owner == nil {
		return nil
	}
	b := d.senders.table.Batch()
	b.DelTable()
	return nft.CommitAs(d.senders.owner, b)
}

// KeepSenders calls keep, now or later, with a file that keeps the rules about this host's senders from a flush. They last while a copy of it is
// open. keep must not call a method of d.
func (d *Devices) KeepSenders(keep func(owner *os.File)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.senders.keep = keep
	d.senders.share()
}

func (l *senderLock) share() {
	if l.owner != nil && l.keep != nil {
		l.keep(l.owner)
	}
}

// Exists reports whether a bridge has a device of the kernel path.
func Exists(ns *netns.NS, bridge string) bool {
	names := DeviceNames(bridge)
	return slices.ContainsFunc(names[:], ns.HasLink)
}
