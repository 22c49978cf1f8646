package control

import (
	"runtime"
	"runtime/pprof"
	"sync"
	"testing"
)

// A burst of goroutines leaves no cached stacks. Without growStack, 230 KB remain.
func TestStacksAreGivenBack(t *testing.T) {
	const many = 60 // few enough for the runtime to cache all their stacks
	// The stacks of a new thread count too. With one processor the runtime seldom starts any.
	const perThread = 64 << 10
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	threads := pprof.Lookup("threadcreate")
	for range 5 {
		var before, after runtime.MemStats
		runtime.GC()
		had := threads.Count()
		runtime.ReadMemStats(&before)
		var tr Transport
		var begun sync.WaitGroup
		begun.Add(many)
		for range many {
			tr.spawn(func() {
				begun.Done()
				begun.Wait()
			})
		}
		tr.group.Wait()
		runtime.GC()
		runtime.ReadMemStats(&after)
		if kept := int(after.StackInuse) - int(before.StackInuse) - (threads.Count()-had)*perThread; kept > many<<10 {
			t.Errorf("stacks of %d goroutines that ended take %d bytes", many, kept)
		}
	}
}
