package wire

// A Fault says why a packet or plaintext was dropped; zero means that it was not. Faults are small numbers, so that the caller can count
// them in an array of FaultCount counters. Fault is deliberately not an error: no fault justifies closing anything.
type Fault uint8

const (
	FaultNone      Fault = iota
	FaultShort           // truncated, or too short for an Ethernet frame
	FaultLong            // longer than an Ethernet frame may be
	FaultKind            // unknown kind of plaintext, perhaps from a newer peer
	FaultOffload         // offload fields that contradict each other or the frame's headers
	FaultSegment         // a segment with an impossible size or index
	FaultFragment        // a fragment outside its packet, or that contradicts earlier ones
	FaultDuplicate       // a fragment that covers bytes which have already arrived
	FaultLimit           // the path's limit leaves no room for payload
	FaultCount           // the number of faults, including FaultNone
)

var faultNames = [FaultCount]string{
	"none", "short", "long", "kind", "offload", "segment", "fragment", "duplicate", "limit",
}

// String returns a word that is suitable as a metric label.
func (f Fault) String() string {
	if f >= FaultCount {
		return "unknown"
	}
	return faultNames[f]
}
