package attach

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"weave.example/weave/internal/directory"
	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

// WithdrawalsConfig holds the dependencies of Withdrawals.
type WithdrawalsConfig struct {
	Cfg       config.Config
	Store     *store.Store
	Records   *inventory.Records
	Residents *inventory.Residents
	Ports     *ports.Ports
	Networks  *ports.Networks
	Engines   inventory.Engines
	Addresses *addresses.Allocator // nil if addresses are not allocated
	Subnets   *addresses.Subnets   // likewise
	Names     *names.Server        // nil if names are not served
	Ways      *Ways
	Releaser  *Releaser
	Directory func() *directory.Directory
	Log       *slog.Logger
}

// Withdrawals holds the withdrawals of this boot.
type Withdrawals struct {
	WithdrawalsConfig
	byKey        sync.Map // of *withdrawal
	portsChanged chan struct{}
}

// openWithdrawals loads the withdrawals, with those of the last reset.
func openWithdrawals(cfg WithdrawalsConfig) *Withdrawals {
	l := &Withdrawals{WithdrawalsConfig: cfg, portsChanged: make(chan struct{}, 1)}
	l.load()
	l.readResetNote()
	l.Ways.OnAttach(func(t runtime.Target, segment uint16) { l.End(t, segment) })
	l.Ports.OnChange(func(string) { queue.Wake(l.portsChanged) })
	l.Releaser.OnRelease(func(endpoint string) { l.end(ofEndpoint(endpoint)) })
	return l
}

// withdrawnPrefix begins the keys of withdrawals in the state file. OWNER/SEGMENT follows it.
const withdrawnPrefix = "withdrawn/"

// A withdrawal records an interface that weave has taken from a running container. It is saved as JSON. It ends with the namespace, when
// the engine releases the endpoint, or when the namespace is attached again.
type withdrawal struct {
	Boot    string
	Key     string `json:",omitempty"` // set if its container became known later
	Since   time.Time
	Port    ports.Port
	Network string // its name
	Reason  string
	Reset   bool             // a reset has caused it
	Record  inventory.Record // the container's; made up for a plain namespace
}

func withdrawalKey(owner string, segment uint16) string {
	return fmt.Sprintf("%s%s/%d", withdrawnPrefix, owner, segment)
}

func (w *withdrawal) key() string {
	return cmp.Or(w.Key, withdrawalKey(w.Port.OwnerID(), w.Port.Segment))
}

// load reads the withdrawals of this boot.
func (l *Withdrawals) load() {
	store.Load(l.Store, withdrawnPrefix, func(_ string, w withdrawal) bool {
		if w.Boot != ports.BootID() {
			return false
		}
		l.byKey.Store(w.key(), &w)
		return true
	})
}

// matching returns the withdrawals that match.
func (l *Withdrawals) matching(match func(*withdrawal) bool) (list []*withdrawal) {
	for _, value := range l.byKey.Range {
		if w := value.(*withdrawal); match(w) {
			list = append(list, w)
		}
	}
	return list
}

// end deletes the withdrawals that match.
func (l *Withdrawals) end(match func(*withdrawal) bool) {
	for _, w := range l.matching(match) {
		if l.byKey.CompareAndDelete(w.key(), w) {
			l.Store.Keep(store.Save{Key: w.key()})
		}
	}
}

// lasts reports whether the namespace of a withdrawal still exists.
func (l *Withdrawals) lasts(w *withdrawal) bool {
	if w.Port.Starting() && w.Port.Unplaced() {
		return time.Since(w.Since) < revealTimeout
	}
	t := w.Port.Target
	if w.Port.Endpoint.Driver == ports.Plugin && t.Kind == runtime.ByPID { // the process may be the plugin's, which ends early
		return !netlink.Deserted(t) && cmp.Or(l.Ports.OwnerIn(t), w.Port.OwnerID()) == w.Port.OwnerID()
	}
	return l.Ports.StillRunning(t)
}

// KeptOff reports whether only Renew or the user may attach a namespace to the default network.
func (l *Withdrawals) KeptOff(t runtime.Target) bool {
	return slices.ContainsFunc(l.matching(l.ofNamespace(t, 0)), func(w *withdrawal) bool { return !w.Reset || w.Port.Endpoint.ID != "" })
}

// ofEndpoint matches the withdrawal of a driver's endpoint.
func ofEndpoint(id string) func(*withdrawal) bool {
	return func(w *withdrawal) bool { return id != "" && w.Port.Endpoint.ID == id }
}

// ofNamespace matches the withdrawal of a namespace from a segment.
func (l *Withdrawals) ofNamespace(t runtime.Target, segment uint16) func(*withdrawal) bool {
	return func(w *withdrawal) bool { return w.Port.Target.ID == t.ID && w.Port.Segment == segment && l.lasts(w) }
}

// Withdrawn reports whether weave has taken the interface of an endpoint, and shows that as a problem.
func (l *Withdrawals) Withdrawn(endpoint string) bool {
	return len(l.matching(ofEndpoint(endpoint))) > 0
}

// Known returns the IDs of the engines' containers that have been in a network, whether or not they run.
func (l *Withdrawals) Known() []string {
	ids := l.Records.IDs()
	for _, w := range l.matching(func(w *withdrawal) bool { return runtime.IsEngineID(w.Port.OwnerID()) }) {
		ids = append(ids, w.Port.OwnerID())
	}
	return ids
}

// Of returns the record with which a withdrawn namespace was in a segment.
func (l *Withdrawals) Of(t runtime.Target, segment uint16) (_ inventory.Record, withdrawn bool) {
	for _, w := range l.matching(l.ofNamespace(t, segment)) {
		return w.Record, true
	}
	return inventory.Record{}, false
}

// End ends the withdrawal of a namespace from a segment, if there is one.
func (l *Withdrawals) End(t runtime.Target, segment uint16) { l.end(l.ofNamespace(t, segment)) }

// Rejoined ends the withdrawal of a container that its engine has connected to a network again after a reset.
func (l *Withdrawals) Rejoined(id, network string) {
	l.end(func(w *withdrawal) bool { return w.Port.ID == id && w.Network == network && w.Reset })
}

// Review completes the withdrawals of containers that have become known, and ends those of namespaces that have gone.
func (l *Withdrawals) Review(ctx context.Context) {
	l.identifyWithdrawn(ctx)
	l.end(func(w *withdrawal) bool { return !l.lasts(w) })
}
