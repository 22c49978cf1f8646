package firewall

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	mnl "github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/fastdp"
	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
)

const (
	settleDelay  = 100 * time.Millisecond // from a change to the check
	retryDelay   = time.Second            // after a failed repair
	pollInterval = 5 * time.Second        // between checks of the surroundings
)

// chainID names a chain of the host.
type chainID struct {
	table nft.Table
	chain string
}

// Watch calls repair whenever another program may have removed weave's rules or added a chain that needs them. It returns nil when ctx
// ends, and an error at once if notifications are unavailable.
func (fw *Firewall) Watch(ctx context.Context, repair func() error) error {
	conn, err := fw.ns.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		return fmt.Errorf("watch nf_tables: %w", err)
	}
	defer conn.Close()
	if err := conn.JoinGroup(unix.NFNLGRP_NFTABLES); err != nil {
		return fmt.Errorf("watch nf_tables: %w", err)
	}
	_ = conn.SetReadBuffer(netns.WatchBuffer) // a smaller buffer only causes more checks
	fw.monitor.Store(conn)
	defer fw.monitor.Store(nil)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var failed error
	var reader sync.WaitGroup
	reader.Go(func() {
		defer cancel()
		if err := fw.readChanges(conn); ctx.Err() == nil {
			failed = fmt.Errorf("watch nf_tables: %w", err)
		}
	})
	fw.repairLoop(ctx, repair)
	conn.Close()
	reader.Wait()
	return failed
}

// quietly calls write with notifications suspended. Notifying thousands of rules takes the kernel as long as writing them. A check
// afterwards finds what other programs changed in the meantime.
func (fw *Firewall) quietly(write func() error) error {
	monitor := fw.monitor.Load()
	if monitor == nil || monitor.LeaveGroup(unix.NFNLGRP_NFTABLES) != nil {
		return write()
	}
	err := write()
	if again := monitor.JoinGroup(unix.NFNLGRP_NFTABLES); again != nil {
		monitor.Close() // Watch then fails, and its caller starts another
	}
	fw.checkAllSoon()
	return err
}

// readChanges requests a check for each relevant notification, until the socket fails or is closed.
func (fw *Firewall) readChanges(conn *mnl.Conn) error {
	for {
		messages, err := conn.Receive()
		lost := errors.Is(err, unix.ENOBUFS) // notifications were dropped, so anything may have changed
		if err != nil && !lost {
			return err
		}
		if lost {
			fw.checkAllSoon()
		}
		for _, m := range messages {
			if fw.concerns(m) {
				fw.checkSoon()
			}
		}
	}
}

// checkSoon requests a check of the rules. It never blocks.
func (fw *Firewall) checkSoon() {
	select {
	case fw.changed <- struct{}{}:
	default:
	}
}

// checkAllSoon is like checkSoon, but also requests a trial of the obstacles.
func (fw *Firewall) checkAllSoon() {
	fw.stirred.Store(true)
	fw.checkSoon()
}

// repairLoop calls repair settleDelay after a change, however many more follow. It retries after failures.
func (fw *Firewall) repairLoop(ctx context.Context, repair func() error) {
	around := time.NewTicker(pollInterval)
	defer around.Stop()
	changes := fw.ns.Watch()
	defer changes.Close()
	last := surroundings{docker: fw.hasDockerBridge(), tracking: fw.ns.TracksConnections()}
	fw.followLinks()
	wait := time.NewTimer(0) // at once: something may have changed before the watch began
	defer wait.Stop()
	waiting := true
	for {
		select {
		case <-ctx.Done():
			return
		case <-fw.changed:
			if !waiting {
				wait.Reset(settleDelay)
				waiting = true
			}
			continue
		case at := <-around.C:
			now := surroundings{docker: last.docker, tracking: fw.ns.TracksConnections()}
			if changes.Any(at) {
				now.docker = fw.hasDockerBridge()
				fw.followLinks()
			}
			if now != last || fw.confinesOthers() {
				last = now
				fw.checkSoon()
			}
			continue
		case <-wait.C:
		}
		err := repair()
		failure.Note(fw.log, err, "cannot repair the host's rules; retrying")
		if waiting = err != nil; waiting {
			wait.Reset(retryDelay)
		}
	}
}

// surroundings are the facts besides the desired state that the rules depend on. nf_tables reports no change of either.
type surroundings struct {
	docker   bool // Docker's default bridge exists
	tracking bool // the kernel tracks connections
}

func (fw *Firewall) hasDockerBridge() bool {
	_, err := fw.ns.LinkByName(runtime.DockerBridge)
	return err == nil
}

// concerns reports whether a notification calls for a check: a change to one of weave's tables or to a watched foreign chain, or a new base
// chain. On a host with thousands of services, other programs change unrelated rules all the time.
func (fw *Firewall) concerns(m mnl.Message) bool {
	if len(m.Data) < 4 || m.Header.Type>>8 != unix.NFNL_SUBSYS_NFTABLES {
		return false
	}
	ad, err := mnl.NewAttributeDecoder(m.Data[4:])
	if err != nil {
		return false
	}
	id := chainID{table: nft.Table{Family: nft.Family(m.Data[0])}}
	kind, hooked := m.Header.Type&0xff, false
	ofRule := kind == unix.NFT_MSG_NEWRULE || kind == unix.NFT_MSG_DELRULE
	ofElement := kind == unix.NFT_MSG_NEWSETELEM || kind == unix.NFT_MSG_DELSETELEM
	for ad.Next() {
		switch ad.Type() {
		case unix.NFTA_RULE_TABLE: // the same number as NFTA_CHAIN_TABLE and NFTA_TABLE_NAME
			id.table.Name = ad.String()
		case unix.NFTA_RULE_CHAIN: // the same number as NFTA_SET_ELEM_LIST_SET
			if ofRule || ofElement {
				id.chain = ad.String()
			}
		case unix.NFTA_CHAIN_HOOK:
			hooked = kind == unix.NFT_MSG_NEWCHAIN
		}
	}
	if _, locked := fw.lockedTables()[id.table]; locked {
		fw.stirred.Store(true)
		return true
	}
	if fw.watchAll.Load() && !fw.owns(id.table) && (ofRule || kind == unix.NFT_MSG_DELTABLE || ofElement && len(nft.BranchesIn(m)) > 0) {
		return true
	}
	ofPods, ofKernelPath := fw.isPodTable(id.table.Name), slices.Contains(fastdp.Tables(fw.bridge), id.table)
	if id.table.Family == nft.FamilyBridge || ofPods {
		if !ofPods && !ofKernelPath && id.table != fw.guardTable() && id.table != fw.policy.table() && id.table != fw.observerTable() {
			return false
		}
		if ofElement && !isDynamic(id.chain) && !fw.wrote.has(m.Header.PID) {
			fw.tampered.Store(true) // the counts of rules and sets would not show this
			return true
		}
		return (ofRule || deletions[int(kind)]) && !fw.wrote.has(m.Header.PID)
	}
	if id.table == fw.table() && kind != unix.NFT_MSG_DELTABLE && !hooked && placeOf(id.chain) == 0 && fw.wrote.has(m.Header.PID) {
		return false // weave has switched a port, and a check would read the chains of all ports
	}
	own := ofKernelPath || id.table == fw.table() || id.table == fw.redirectTable()
	watched := fw.watched.Load()
	return own || hooked || ofRule && watched != nil && (*watched)[id]
}

// senders holds the port IDs of the last sockets by which weave changed rules. Notifications name the sender's port ID.
type senders struct {
	mu   sync.Mutex
	last [64]uint32
	next int
}

func (s *senders) has(port uint32) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Contains(s.last[:], port)
}

// add records a socket. It must be called before the socket changes anything.
func (s *senders) add(port uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last[s.next] = port
	s.next = (s.next + 1) % len(s.last)
}

// deletions are the notifications about removed objects. Set elements are left out, because weave changes them all the time.
var deletions = map[int]bool{
	unix.NFT_MSG_DELTABLE: true, unix.NFT_MSG_DELCHAIN: true, unix.NFT_MSG_DELRULE: true, unix.NFT_MSG_DELSET: true,
}
