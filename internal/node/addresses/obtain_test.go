package addresses

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
)

// Flush waits for a caller that has its addresses, and not for one that is still taking them. That one begins again.
func TestFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &Allocator{}
		nothing := func(context.Context) error { return nil }
		done, err := l.Obtain(t.Context(), nothing, nothing)
		if err != nil {
			t.Fatal(err)
		}
		var calls []string
		granted := make(chan struct{})
		take := func(context.Context) error {
			calls = append(calls, "take")
			<-granted
			return nil
		}
		free := func(context.Context) error {
			calls = append(calls, "free")
			return nil
		}
		obtained := make(chan error)
		go func() {
			_, err := l.Obtain(t.Context(), take, free)
			obtained <- err
		}()
		synctest.Wait()
		flushed := make(chan error, 1)
		go func() { flushed <- l.Flush(t.Context()) }()
		synctest.Wait()
		if len(flushed) > 0 {
			t.Error("Flush has returned while an address is on its way")
		}
		done()
		first := <-flushed
		close(granted)
		if err := errors.Join(first, <-obtained); err != nil {
			t.Fatal(err)
		}
		if want := []string{"take", "free", "take"}; !slices.Equal(calls, want) {
			t.Errorf("got the calls %q, want %q", calls, want)
		}
	})
}
