package api

import (
	"time"
)

// The operations of `weave capture`.
var (
	// Capture captures packets on any host. It sends no event if the capture cannot start.
	Capture = Op[CaptureRequest, Events[[]CaptureEvent]]{Route: "POST /capture"}
	// AllowCaptures lets other hosts capture on this one. It replaces any earlier permission.
	AllowCaptures = Op[CapturePermission, None]{Route: "POST /capture/allow"}
)

// CapturePermission is the request of AllowCaptures.
type CapturePermission struct {
	For *time.Duration `form:"for"` // from now; required
}

// Complete checks the time.
func (q *CapturePermission) Complete() error {
	if q.For == nil || *q.For < 0 {
		return Invalid("'for' should be a time such as 30m, or 0")
	}
	return nil
}

// MaxSnaplen is the number of bytes of a frame that Wireshark and tcpdump can read.
const MaxSnaplen = 256 << 10

// CaptureRequest says what to capture.
type CaptureRequest struct {
	Target   string        // a container as in package directory, a host, or "all"
	Filter   string        // in tcpdump's syntax
	Snaplen  int           // bytes to keep of each frame; 0: MaxSnaplen
	Duration time.Duration // 0: no limit
	BothEnds bool          // a packet between two captured interfaces appears at the receiver too
}
