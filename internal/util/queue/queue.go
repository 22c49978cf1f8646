// Package queue provides non-blocking sends between loops. A receiver that falls behind loses values.
//
// It suits values that are repeated or can be requested again, such as most events of the data plane and most messages from peers. The
// queue is an ordinary buffered channel.
//
// A value that must arrive needs a blocking send instead.
package queue

// Offer sends v on ch unless that would block, and reports whether it did.
func Offer[T any](ch chan<- T, v T) bool {
	select {
	case ch <- v:
		return true
	default:
		return false
	}
}

// Wake signals the receiver of ch, which must have a capacity of one. Pending signals are coalesced.
func Wake(ch chan<- struct{}) { Offer(ch, struct{}{}) }
