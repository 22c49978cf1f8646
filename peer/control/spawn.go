package control

// spawn runs f in a goroutine that Run waits for.
//
// The runtime caches the stacks of finished goroutines, up to 64 per processor and mostly 4 KB each, but only stacks of the initial size
// (gfput in runtime/proc.go). A burst of goroutines, as when many peers join at once, would fill that cache permanently. Growing the stack
// before the goroutine ends makes the runtime free it.
func (t *Transport) spawn(f func()) {
	t.group.Go(func() {
		f()
		growStack()
	})
}

// longerStack exceeds the initial stack size of a goroutine.
const longerStack = 8 << 10

//go:noinline
func growStack() byte {
	var room [longerStack]byte
	return last(&room)
}

//go:noinline
func last(room *[longerStack]byte) byte { return room[len(room)-1] }
