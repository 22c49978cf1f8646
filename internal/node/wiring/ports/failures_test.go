package ports

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime"
)

// The failure of a port lasts until an attempt works or the port has gone.
func TestFailuresEnd(t *testing.T) {
	office := []runtime.Site{{Subnet: netip.MustParsePrefix("192.168.7.0/24"), Via: netip.MustParseAddr("10.3.1.9")}}
	intercept := func(k *kernel, ps *Ports) {
		ps.StartIntercepting(func(runtime.Target, func() ([]*os.File, error), Namespace) (func(), error) {
			if k.refuses != nil {
				return nil, k.refuses
			}
			return func() {}, nil
		})
	}
	reroute := func(_ *kernel, ps *Ports) { _ = ps.SetSites(context.Background(), office) }
	for name, c := range map[string]struct {
		cause error
		meet  func(*kernel, *Ports)
		gone  bool
		want  int
	}{
		"sites":                  {errors.New("refused"), reroute, false, 1},
		"sites of a lost port":   {errors.New("refused"), reroute, true, 1},
		"queries":                {syscall.EMFILE, intercept, false, 1},
		"queries of a lost port": {syscall.EMFILE, intercept, true, 1},
		"a kernel without queue": {syscall.ENOENT, intercept, false, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k, st := newKernel(t)
				ps := daemon(t, k, st)
				ps.Names = true
				port := at(1, 0, "10.3.1.1/24")
				port.Queries.Intercepted = true
				if _, err := ps.Attach(t.Context(), port); err != nil {
					t.Fatal(err)
				}
				board, log := failure.NewBoard(ps.Log)
				defer board.Close()
				ps.Log = log
				shows := func(want int) {
					t.Helper()
					synctest.Wait()
					if got := board.Texts(); len(got) != want {
						t.Fatalf("want %d failures, got %q", want, got)
					}
				}
				refuse := func(err error) {
					ps.mu.Lock()
					defer ps.mu.Unlock()
					k.refuses = err
				}
				refuse(c.cause)
				c.meet(k, ps)
				<-time.After(time.Minute)
				shows(c.want)
				if c.gone {
					ps.ForgetOwner(web)
				} else {
					refuse(nil)
					<-time.After(time.Minute)
				}
				shows(0)
			})
		})
	}
}
