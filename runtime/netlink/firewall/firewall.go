package firewall

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"

	mnl "github.com/mdlayher/netlink"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
)

// Firewall keeps weave's rules in the namespace of one bridge. Its methods are safe for concurrent use.
type Firewall struct {
	ns        *netns.NS
	bridge    string
	flowLimit uint32 // size of a policy's flow sets
	log       *slog.Logger

	mu          sync.Mutex // serializes changes and guards the fields below
	exposing    bool       // the host table is wanted: from EnableRules until ResetRules
	untracks    bool       // the host table has the rules that exempt bridged packets from tracking
	tracking    tracking
	exposed     []runtime.Exposure
	sources     []netip.Prefix // see RouteFrom
	confines    []netip.Prefix // the IP versions in the runtime.TransitRules that were last written
	sites       []runtime.Site
	hostLinks   []runtime.HostLink
	named       map[string][]string  // see CloseBridges; by engine
	links       []string             // names of the host's interfaces; current only while a rule depends on them
	forwardings []runtime.Forwarding // desired
	outlets     []netip.Prefix       // the IP versions of ForwardOutlets
	gateway     bool                 // see PassGateway
	published   []runtime.Forwarding // likewise
	gatewayMTU  int                  // likewise
	forwarded   []runtime.Forwarding // those of both lists that are in the kernel
	names       []runtime.NamePort   // see AnswerNames
	servesNames bool                 // see AllowNames
	redirected  redirection
	dockerNames netip.AddrPort    // see AnswerDocker
	guards      map[string]*guard // by port name
	guarding    bool              // GuardAll has replaced the guards of an earlier daemon
	policy      *policyTable
	pods        map[podTable]*policyTable
	segments    map[uint16]*Firewall
	behind      map[uint16]bool // the segments that still have the policy before, see ContinuePolicy
	census      runtime.Census
	moved       map[uint16]bool // the results of Census.Put since the last ChangeMembers
	whole       bool            // this segment has the whole policy, and not its share; the mutex of the host's Firewall guards it
	gate        gate
	observer    *Observer // nil while nothing is counted

	counterNames []string // of the policy's rules; guarded by mu

	unenforced atomic.Bool // see AllowUnenforced

	// Shared with Watch:
	monitor  atomic.Pointer[mnl.Conn]
	changed  chan struct{}                    // requests a check of the rules
	watched  atomic.Pointer[map[chainID]bool] // the foreign chains of the last check
	watchAll atomic.Bool                      // every foreign rule matters, see Onlooker
	afterNAT atomic.Bool                      // see ObserveAfterNAT
	tampered atomic.Bool                      // another program has changed elements of weave's sets
	wrote    senders

	// Shared with KeepPassage:
	locked     atomic.Pointer[map[nft.Table]string] // see lockedTables
	stirred    atomic.Bool                          // an obstacle may have changed since the last check of the rules
	obstructed chan struct{}                        // requests a trial of the obstacles
	trusted    atomic.Bool                          // firewalld accepts all packets from the bridge
}

// New returns the Firewall of a bridge. It changes nothing. flowLimit is the number of flows of each IP version that a policy remembers;
// 0 selects the default.
func New(ns *netns.NS, bridge string, flowLimit uint32, log *slog.Logger) *Firewall {
	fw := &Firewall{
		ns: ns, bridge: bridge, flowLimit: cmp.Or(flowLimit, flowSetSize), log: log, changed: make(chan struct{}, 1),
		guards: map[string]*guard{}, pods: map[podTable]*policyTable{}, segments: map[uint16]*Firewall{}, named: map[string][]string{},
	}
	fw.policy = &policyTable{fw: fw, log: log}
	fw.behind = map[uint16]bool{}
	fw.moved = map[uint16]bool{}
	fw.obstructed = make(chan struct{}, 1)
	fw.stirred.Store(true)
	return fw
}

// RepairRules rewrites the rules that another program has removed or changed.
func (fw *Firewall) RepairRules() error {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	warnings, err := fw.assertRules()
	for _, w := range warnings {
		fw.log.Debug(w)
	}
	return errors.Join(err, fw.writeRedirect(), fw.repairBridgeTables(), fw.repairObserver(), fw.updateGate())
}

// repairBridgeTables rewrites the tables of policies and guards that are damaged.
func (fw *Firewall) repairBridgeTables() error {
	tampered := fw.tampered.Swap(false)
	err := fw.policy.repair(tampered)
	for _, t := range fw.pods {
		err = errors.Join(err, t.repair(tampered))
	}
	if err = errors.Join(err, fw.repairGuards(tampered)); err != nil && tampered { // the next check must try again
		fw.tampered.Store(true)
	}
	return err
}

// ResetRules removes all rules, and ends the IP forwarding that only weave has needed. It only logs failures,
// because a kernel without nf_tables has no rules to remove.
func (fw *Firewall) ResetRules() {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	fw.redirected, fw.dockerNames = redirection{}, netip.AddrPort{}
	if err := fw.writeRedirect(); err != nil {
		fw.log.Debug("cannot remove the DNS redirection", "err", err)
	}
	fw.exposing, fw.exposed, fw.forwardings, fw.hostLinks = false, nil, nil, nil
	fw.stopForwarding()
	if warnings, err := fw.assertRules(); err != nil || len(warnings) > 0 {
		fw.log.Warn("cannot remove the host's firewall rules; they may be left behind", "err", err, "warnings", warnings)
	}
	if seen, _ := nft.Inspect(fw.ns, firewalldTable); seen.Exists {
		if err := fw.leaveZone(context.Background()); err != nil {
			fw.log.Debug("cannot take the bridge out of firewalld's zone", "err", err)
		}
	}
	_ = nft.Remove(fw.ns, fw.observerTable()) // a daemon that crashed may have left it
	clear(fw.guards)
	err := errors.Join(fw.policy.set(nil), fw.writeGuards())
	for _, name := range PodPolicies {
		for _, t := range fw.podTables(name) {
			err = errors.Join(err, t.set(nil))
		}
	}
	if err != nil {
		fw.log.Warn("cannot remove the bridge's firewall rules; they may be left behind", "err", err)
	}
}

// commit applies a batch, and records the socket so that Watch recognizes the change as weave's own.
func (fw *Firewall) commit(b *nft.Batch) error {
	if b.Len() == 0 {
		return nil
	}
	conn, err := nft.Open(fw.ns)
	if err != nil {
		return err
	}
	defer conn.Close()
	id, err := conn.PortID()
	if err != nil {
		return fmt.Errorf("open nf_tables: %w", err)
	}
	fw.wrote.add(id)
	return conn.Commit(b)
}
