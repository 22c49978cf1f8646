package control

import (
	"runtime"
	"sync"
	"testing"
)

// A burst of goroutines leaves no cached stacks. Without growStack, 100 to 230 KB usually remained.
func TestStacksAreGivenBack(t *testing.T) {
	const many = 60 // few enough for the runtime to cache all their stacks
	for range 5 {
		var before, after runtime.MemStats
		runtime.GC()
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
		if kept := int(after.StackInuse) - int(before.StackInuse); kept > many<<10 {
			t.Errorf("stacks of %d goroutines that ended take %d bytes", many, kept)
		}
	}
}
