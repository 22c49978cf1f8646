package attach

import (
	"context"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/nodetest"
	"weave.example/weave/internal/node/policies"
	"weave.example/weave/runtime"
	"weave.example/weave/stack/policy"
)

// slowSteps are the steps before and after the wiring of an interface.
type slowSteps struct{ admit, register time.Duration }

func (*slowSteps) CheckLabels(context.Context, map[string]string) error { return nil }

func (s *slowSteps) Admit(context.Context, policy.Endpoint, runtime.Attachment) (func(), error) {
	time.Sleep(s.admit)
	return func() {}, nil
}

func (s *slowSteps) Register(context.Context, string, *runtime.Container, []string, []netip.Prefix) error {
	time.Sleep(s.register)
	return nil
}

// A daemon's start attaches all containers again. That neither brings a withdrawn address back, nor ends the withdrawal unnoticed.
func TestWithdrawDuringAttach(t *testing.T) {
	const slow = 4 * holdTimeout
	for name, delays := range map[string]slowSteps{"before the wiring": {admit: slow}, "after the wiring": {register: slow}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := nodetest.NewBase(t)
				parts := Deps{Records: b.Records, Ports: b.Ports, Networks: b.Networks, Naming: &names.Registrar{}, Log: nodetest.Quiet}
				roster := &policies.Roster{Records: b.Records, Ports: b.Ports, Residents: inventory.OpenResidents(b.Ports, t.TempDir(), nodetest.Quiet)}
				roster.StateOf = func(string) string { return "unchecked" }
				var steps slowSteps
				ways := newWays(parts, &Sequence{Roster: roster, Policy: &steps, Names: &steps})
				l := openWithdrawals(WithdrawalsConfig{
					Store: b.Store, Records: b.Records, Ports: b.Ports, Networks: b.Networks, Ways: ways, Releaser: openReleaser(parts),
					Log: nodetest.Quiet,
				})
				space := nodetest.Namespace(42)
				owner := space.OwnerID()
				join := func() error {
					release, err := b.Records.Hold(t.Context(), owner)
					if err != nil {
						return err
					}
					defer release()
					r := inventory.Record{WithoutDNS: true}
					r.Add([]api.AddressSpec{{Prefix: netip.MustParsePrefix("10.32.0.1/12")}}, nil)
					return ways.Join(t.Context(), inventory.Location{Target: space, Owner: owner}, &r)
				}
				if err := join(); err != nil {
					t.Fatal(err)
				}
				steps = delays
				again := make(chan error)
				go func() { again <- join() }()
				synctest.Wait()
				if err := l.Withdraw(t.Context(), owner, 0, "another host has its address"); err != nil {
					t.Error(err)
				}
				result := <-again
				if len(b.Kernel.Interfaces) > 0 || len(l.Problems()) != 1 {
					t.Errorf("after the attach (%v), the interfaces are %v and the problems %q", result, b.Kernel.Interfaces, l.Problems())
				}
			})
		})
	}
}
