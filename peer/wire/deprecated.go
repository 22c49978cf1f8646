package wire

// LongestPacket exceeds the size in bytes of every packet that a Joiner passes to its sink.
//
// Deprecated: Use [MaxPacket].
const LongestPacket = VnetLen + MaxFrame + 6*maxIP

// Chain does nothing.
//
// Deprecated: A Joiner passes each super-frame to its sink separately.
func (j *Joiner) Chain(takes func(network uint16, frame []byte) bool) {}
