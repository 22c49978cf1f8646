package firewall

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/xtables"
	"weave.example/weave/runtime/netlink/nft"
)

// An obstacle is a firewall that drops by default, and that weave cannot add its rules to. It may still let containers' packets pass, so
// only real packets decide whether it is a problem.

// The pause between two trials of an obstacle that drops packets doubles from firstTrial to lastTrial.
const firstTrial, lastTrial = time.Second, 30 * time.Second

// KeepPassage makes firewalld forward the packets between the bridge's containers, and reports a failure while an obstacle drops them.
// subnets are those of the containers, at most one of each IP version. It needs Watch, and returns when ctx ends.
func (fw *Firewall) KeepPassage(ctx context.Context, subnets []netip.Prefix) {
	var again <-chan time.Time
	poll := time.NewTicker(settingsInterval)
	defer poll.Stop()
	tried := fw.filterSettings()
	for pause := firstTrial; ; {
		select {
		case <-ctx.Done():
			return
		case <-fw.obstructed:
		case <-again:
		case <-poll.C:
			if fw.filterSettings() == tried {
				continue
			}
		}
		tried = fw.filterSettings()
		err := fw.passObstacles(ctx, subnets)
		if ctx.Err() != nil {
			return
		}
		failure.Note(fw.log, err, "this host's firewall drops packets between containers")
		if err == nil {
			again = nil
			pause = firstTrial
			continue
		}
		again = time.After(pause)
		pause = min(2*pause, lastTrial)
	}
}

// settingsInterval is the time between two readings of the filterSettings.
const settingsInterval = 15 * time.Second

// filterSettings holds, for each IP version, what decides about obstacles and changes without a notification.
type filterSettings [2]struct {
	bridged string // whether the firewall sees bridged packets
	legacy  uint32 // the size of the table filter of iptables-legacy
}

func (fw *Firewall) filterSettings() (all filterSettings) {
	_ = fw.ns.Do(func() error { // what cannot be read counts as unused
		for i, l := range xtables.Families {
			value, _ := os.ReadFile("/proc/sys/net/bridge/bridge-nf-call-" + strings.TrimSuffix(l.Command, "-legacy"))
			all[i].bridged = string(value)
			if tables, _ := l.Tables(); slices.Contains(tables, "filter") {
				info, _ := l.Info("filter")
				all[i].legacy = info.Size
			}
		}
		return nil
	})
	return all
}

// passObstacles opens firewalld, and tries whether packets pass all obstacles. The error has the remedies.
func (fw *Firewall) passObstacles(ctx context.Context, subnets []netip.Prefix) error {
	locked := fw.lockedTables()
	advice := append(slices.Sorted(maps.Values(locked)), fw.legacyWarnings()...)
	if len(advice) == 0 {
		return nil
	}
	if _, found := locked[firewalldTable]; found {
		zone, err := fw.joinZone(ctx)
		fw.trusted.Store(zone == trustedZone)
		for _, subnet := range subnets {
			if subnet.Addr().Is6() {
				err = errors.Join(err, fw.addWayBack(subnet))
			}
		}
		if err != nil {
			advice = slices.Insert(advice, 0, err.Error())
		}
	}
	fw.mu.Lock()
	closed := fw.policy.refused != nil // that is a problem of its own
	fw.mu.Unlock()
	dropped, err := Dropped(ctx, fw.ns, fw.bridge, subnets)
	switch {
	case err != nil:
		fw.log.Info("cannot try whether the host's firewall lets containers' packets pass", "err", err)
	case len(dropped) > 0 && !closed:
		return fmt.Errorf("those of %s do not cross the bridge: %s", strings.Join(dropped, " and "), strings.Join(advice, "; "))
	}
	return nil
}

// lockedTables returns advice for each obstacle that is a table of nftables.
func (fw *Firewall) lockedTables() map[nft.Table]string {
	if tables := fw.locked.Load(); tables != nil {
		return *tables
	}
	return nil
}

// noteLocked records the tables that have refused weave's rules, and requests a trial if those or their rules have changed.
func (fw *Firewall) noteLocked(tables map[nft.Table]string) {
	changed := !maps.Equal(tables, fw.lockedTables())
	fw.locked.Store(&tables)
	if fw.stirred.Swap(false) || changed {
		select {
		case fw.obstructed <- struct{}{}:
		default:
		}
	}
}

// lockedAdvice says how to let packets pass a chain of a table that another program owns.
func (fw *Firewall) lockedAdvice(t nft.Table, chain string) string {
	if t == firewalldTable {
		return fw.firewalldAdvice()
	}
	return fmt.Sprintf("chain %s of the nftables table %s drops forwarded or incoming packets, and the table belongs to "+
		"another program; configure it to accept traffic from and to interface %s", chain, t.Name, fw.bridge)
}

// lockedWarnings returns the advice for a user who exposes the host.
func (fw *Firewall) lockedWarnings() []string {
	tables := maps.Clone(fw.lockedTables())
	if len(fw.exposed) == 0 || fw.trusted.Load() {
		delete(tables, firewalldTable)
	}
	return slices.Sorted(maps.Values(tables))
}
