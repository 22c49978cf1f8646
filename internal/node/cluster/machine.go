package cluster

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"weave.example/weave/internal/store"
)

// keyMachine is the key under which the state file records its machine, and since when it has been there.
const keyMachine = "machine"

// machine holds what distinguishes a cloned machine from its original: usually the system ID, and always the externally visible MAC
// addresses.
type machine struct {
	Settled time.Time // when the state arrived on this machine
	System  string    // a hash of the machine ID and the hardware UUIDs
	MACs    []string  // of interfaces with addresses that other hosts may reach
}

// settle records which machine the state file is on, and returns since when. A state that has moved always gets a later time than it had
// before, whatever the clocks say, so that the original of two copies can be identified (peer.Tenure).
func settle(st *store.Store, now machine) (since time.Time, _ error) {
	raw, _ := st.Get(keyMachine)
	var before machine
	known := json.Unmarshal(raw, &before) == nil && !before.Settled.IsZero()
	switch {
	case !known: // the first start
	case !before.same(now):
		if least := before.Settled.Add(time.Second); now.Settled.Before(least) {
			now.Settled = least
		}
	case len(now.MACs) == 0 || slices.Equal(before.MACs, now.MACs):
		return before.Settled, nil
	default:
		now.Settled = before.Settled
	}
	value, err := json.Marshal(now)
	if err != nil {
		return since, err
	}
	return now.Settled, st.Put(keyMachine, value)
}

// same reports whether two descriptions are of the same machine. One common MAC address is enough. So is an empty list, because interfaces
// may not be configured yet at boot.
func (m machine) same(o machine) bool {
	if m.System != o.System {
		return false
	}
	return len(m.MACs) == 0 || len(o.MACs) == 0 || slices.ContainsFunc(m.MACs, func(mac string) bool { return slices.Contains(o.MACs, mac) })
}

// thisMachine describes the local machine.
func thisMachine() machine {
	m := machine{Settled: time.Now().Truncate(time.Second)}
	var names []string
	for _, path := range []string{"/etc/machine-id", "/sys/class/dmi/id/product_uuid", "/sys/hypervisor/uuid"} {
		text, _ := os.ReadFile(path) // some files need root, and some systems lack them
		names = append(names, strings.TrimSpace(string(text)))
	}
	sum := sha256.Sum256([]byte("weave machine\x00" + strings.Join(names, "\x00")))
	m.System = hex.EncodeToString(sum[:8])
	ifaces, _ := net.Interfaces()
	for _, i := range ifaces {
		if len(i.HardwareAddr) > 0 && len(AddressesOf(i)) > 0 {
			m.MACs = append(m.MACs, i.HardwareAddr.String())
		}
	}
	slices.Sort(m.MACs)
	return m
}

// LastMachine returns what the state file at path records about the machine of its last run: its MAC addresses, and whether its system ID
// differs from this machine's. A file may record neither.
func LastMachine(path string) (macs []string, otherSystem bool) {
	values, _ := store.Peek(path) // an unreadable file tells nothing
	raw := values[keyMachine]
	var last machine
	if json.Unmarshal(raw, &last) != nil {
		return nil, false
	}
	return last.MACs, last.System != thisMachine().System
}
