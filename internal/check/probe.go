package check

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"net/netip"
	"time"

	"weave.example/weave/peer/wire"
)

const (
	probeTries = 3
	probeTime  = 400 * time.Millisecond // timeout of each try
)

// probed is the result of a successful probe.
type probed struct {
	from, seen netip.AddrPort // the local address, and the source address that the other host saw
}

// String returns a remark about NAT, or "" if the address did not change.
func (p probed) String() string {
	if p.from.Addr().Unmap().WithZone("") == p.seen.Addr() {
		return ""
	}
	return fmt.Sprintf(", and sees this host as %s: it is behind NAT", p.seen.Addr())
}

// probe sends a probe to another host's daemon in an unfragmented packet of size bytes, and waits for the answer.
func probe(ctx context.Context, at netip.AddrPort, size int) (p probed, ok bool) {
	conn, header, err := dialUnfragmented(ctx, at)
	if err != nil {
		return p, false
	}
	defer conn.Close()
	var token wire.ProbeToken
	_, _ = rand.Read(token[:]) // never fails
	question, buf := wire.AppendProbe(nil, token, size-header), make([]byte, 2048)
	for range probeTries {
		if _, err := conn.Write(question); err != nil || ctx.Err() != nil {
			return p, false
		}
		_ = conn.SetReadDeadline(time.Now().Add(probeTime))
		for {
			n, err := conn.Read(buf)
			if err != nil {
				break
			}
			if got, seen, valid := wire.ParseProbeAnswer(buf[:n]); valid && got == token {
				return probed{conn.LocalAddr().(*net.UDPAddr).AddrPort(), seen}, true
			}
		}
	}
	return p, false
}
