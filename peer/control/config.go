package control

import (
	"cmp"
	"context"
	"log/slog"
	"net/netip"
	"time"
)

// DefaultPort is the default control port.
const DefaultPort = 6783

// Config configures a Transport.
type Config struct {
	Private [32]byte   // X25519 private key, the peer's identity
	PSKs    [][32]byte // derived from the passwords, see Transport.SetPSKs; empty means no password
	// Grant returns the credentials for a host that presents an invitation, or nil to refuse it. psk is the invitation's key and static the
	// host's. It may block briefly. A nil Grant refuses all hosts.
	Grant    func(psk, static [32]byte) []byte
	Port     uint16     // for targets without a port; 0: DefaultPort
	Source   netip.Addr // local address of outgoing connections; zero: the kernel's choice
	Resolver Resolver   // nil: net.DefaultResolver
	Log      *slog.Logger
	// Data receives the messages of data sessions. It runs on the connection's reading goroutine and must not block. If it is nil, the
	// messages are dropped.
	Data func(Data)

	MinVersion, MaxVersion uint8 // protocol versions offered; 0: ProtocolMin, ProtocolMax
	Limits                 Limits
}

// Resolver looks up host names. *net.Resolver implements it.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
}

// Limits holds the timeouts and size limits of a Transport. A zero field selects the default given beside it.
type Limits struct {
	Dial      time.Duration // 10 s: for a name lookup, and for connecting to each address
	Handshake time.Duration // 10 s: from connect to the end of the handshake
	Heartbeat time.Duration // 30 s: a heartbeat is sent after this long without a message
	Idle      time.Duration // 60 s: for the next frame to arrive
	Unacked   time.Duration // 10 s: for the other end's kernel to acknowledge anything
	Write     time.Duration // 10 s: for the kernel to accept a write
	Goodbye   time.Duration // 1 s: from Close to the end of the connection
	Queue     int           // 8 MiB: queued bytes per connection
	Data      int           // 256 KiB: queued bytes of data sessions; the excess is dropped
	HalfOpen  int           // 64: concurrent incoming handshakes
	Burst     int           // 20: burst of incoming handshakes per source
	Interval  time.Duration // 50 ms: between handshakes of one source after the burst
	Rekey     uint64        // 65536: messages between rekeys; must be equal on all peers
}

func (l Limits) withDefaults() Limits {
	l.Dial = cmp.Or(l.Dial, 10*time.Second)
	l.Handshake = cmp.Or(l.Handshake, 10*time.Second)
	l.Heartbeat = cmp.Or(l.Heartbeat, 30*time.Second)
	l.Idle = cmp.Or(l.Idle, 60*time.Second)
	l.Unacked = cmp.Or(l.Unacked, 10*time.Second)
	l.Write = cmp.Or(l.Write, 10*time.Second)
	l.Goodbye = cmp.Or(l.Goodbye, time.Second)
	l.Queue = cmp.Or(l.Queue, 8<<20)
	l.Data = cmp.Or(l.Data, 256<<10)
	l.HalfOpen = cmp.Or(l.HalfOpen, 64)
	l.Burst = cmp.Or(l.Burst, 20)
	l.Interval = cmp.Or(l.Interval, 50*time.Millisecond)
	l.Rekey = cmp.Or(l.Rekey, rekeyEvery)
	return l
}
