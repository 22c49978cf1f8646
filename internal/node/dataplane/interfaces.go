package dataplane

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"syscall"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/store"
	"weave.example/weave/runtime"
	"weave.example/weave/tun"
)

// The first daemon in a network namespace uses the plain interface names. Further daemons, each with its own state directory, append their
// slot number, from 2 to lastSlot. The slot is saved.
const (
	TapName  = "vethwe-tap" // in slot 1
	lastSlot = 9
)

// Interfaces are the names of one daemon's interfaces on the host.
type Interfaces struct {
	Bridge string
	Tap    string // the uplink, a port of the bridge
}

func namesAt(slot int) Interfaces {
	if slot <= 1 {
		return Interfaces{Bridge: config.BridgeName, Tap: TapName}
	}
	return Interfaces{Bridge: fmt.Sprintf("%s%d", config.BridgeName, slot), Tap: fmt.Sprintf("%s%d", TapName, slot)}
}

// ClientTap returns the name of the TAP for WireGuard clients, given the name of the same daemon's uplink.
func ClientTap(uplink string) string { return strings.Replace(uplink, "tap", "wg", 1) }

// OpenTap opens the TAP device of the saved slot, or else the first that no other daemon holds.
func OpenTap(st *store.Store, c config.Config) (Interfaces, *tun.Device, error) {
	first, last := 1, lastSlot
	if slot, ok := slotOf(st); ok {
		first, last = slot, slot
	}
	cfg := tun.Config{Queues: c.TapQueues(), MTU: c.MTU, LeaveDown: true}
	if c.Tap != "" {
		var err error
		if cfg.Backend, err = tun.ParseBackend(c.Tap); err != nil {
			return Interfaces{}, nil, err
		}
	}
	for slot := first; ; slot++ {
		names := namesAt(slot)
		cfg.Name = names.Tap
		tap, err := tun.Open(cfg)
		if errors.Is(err, syscall.EBUSY) && slot < last {
			continue
		}
		if err != nil {
			return names, nil, err
		}
		return names, tap, st.Put(keySlot, []byte{byte('0' + slot)})
	}
}

func slotOf(st *store.Store) (int, bool) {
	v, _ := st.Get(keySlot)
	if len(v) != 1 || v[0] < '1' || v[0] > '0'+lastSlot {
		return 0, false
	}
	return int(v[0] - '0'), true
}

// ServiceAddress returns the name server's address for programs on a host with the given bridge.
func ServiceAddress(bridge string) netip.Addr {
	slot := 1
	for slot < lastSlot && namesAt(slot).Bridge != bridge {
		slot++
	}
	return runtime.HostServiceAddress(slot)
}

// InterfacesOf returns the interface names saved in a state directory, or the default names.
func InterfacesOf(stateDir string) Interfaces {
	st, err := store.Snapshot(config.Paths{State: stateDir}.Store())
	if err != nil {
		return namesAt(1)
	}
	defer st.Close()
	slot, _ := slotOf(st)
	return namesAt(slot)
}

const keySlot = "slot" // state file key: one digit
