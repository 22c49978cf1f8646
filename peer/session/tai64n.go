package session

import (
	"encoding/binary"
	"time"

	"golang.zx2c4.com/wireguard/tai64n"
)

// A TAI64N label (https://cr.yp.to/libtai/tai64.html) is seconds since 1970 TAI plus 2^62, then nanoseconds, big endian. Like WireGuard, we
// take TAI to be UTC + 10 s and round the nanoseconds down, to reveal little about our clock.
const (
	taiBase  = 1<<62 + 10
	taiBlur  = 1 << 24
	taiNanos = 8 // offset of the nanoseconds
)

// timestampAt is like tai64n.Now for a given time, which that package does not offer.
func timestampAt(at time.Time) (out tai64n.Timestamp) {
	binary.BigEndian.PutUint64(out[:], taiBase+uint64(at.Unix()))
	binary.BigEndian.PutUint32(out[taiNanos:], uint32(at.Nanosecond())&^(taiBlur-1))
	return out
}

// timestamp returns the timestamp for the next initiation. It is later than all earlier ones, even if the wall clock was set back.
func (p *peer) timestamp(wall time.Time) tai64n.Timestamp {
	for p.stamped.Equal(wall) || !timestampAt(wall).After(timestampAt(p.stamped)) {
		wall = p.stamped.Add(taiBlur)
	}
	p.stamped = wall
	return timestampAt(wall)
}
