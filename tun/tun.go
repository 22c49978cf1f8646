package tun

import (
	"errors"
	"fmt"
	"net"
	"os"
	"sync/atomic"
)

const (
	// HeaderLen is the length in bytes of the virtio-net header before every frame, in both directions.
	HeaderLen = 10
	// MaxPacket is the size in bytes of the largest packet that a TAP returns: header, Ethernet header, one VLAN tag and the largest IP
	// packet. TryRead truncates a packet that does not fit its buffer.
	MaxPacket = HeaderLen + 14 + 4 + 65535
	// DefaultTxQueueLen is how many packets the kernel holds for a reader before it drops.
	DefaultTxQueueLen = 1000
)

// Backend selects the implementation of a Device.
type Backend uint8

const (
	// Auto selects Kernel, and falls back to Water if the kernel refuses offloads.
	Auto Backend = iota
	// Kernel is a TAP with virtio-net headers and offloads.
	Kernel
	// Water is a plain TAP opened by github.com/songgao/water.
	Water
)

// String returns the name as operators write it.
func (b Backend) String() string {
	switch b {
	case Auto:
		return "auto"
	case Kernel:
		return "kernel"
	case Water:
		return "water"
	}
	return fmt.Sprintf("backend(%d)", uint8(b))
}

// ParseBackend is the inverse of String. The empty string is Auto.
func ParseBackend(s string) (Backend, error) {
	switch s {
	case "", "auto":
		return Auto, nil
	case "kernel":
		return Kernel, nil
	case "water":
		return Water, nil
	}
	return Auto, fmt.Errorf("unknown tap backend %q: it is auto, kernel or water", s)
}

// Config describes the TAP to open.
type Config struct {
	Name       string           // interface name, up to 15 bytes; may hold one %d; "" lets the kernel choose
	Namespace  string           // path of the network namespace to open it in; "" is the caller's own
	Queues     int              // number of queues; 0 is 1; Water always has 1
	MTU        int              // bytes; 0 leaves the kernel's 1500
	MAC        net.HardwareAddr // nil leaves the kernel's choice
	TxQueueLen int              // packets; 0 is DefaultTxQueueLen
	Backend    Backend
	LeaveDown  bool // leave the interface down, for a caller that configures it further
}

// ErrRefused reports that the kernel has TAPs but not the virtio-net headers or offloads that Kernel needs.
var ErrRefused = errors.New("kernel refuses TAP offloads")

// Device is an open TAP. All methods may be called concurrently.
type Device struct {
	name     string
	mtu      int
	backend  Backend
	features uint
	fallback error
	queues   []*Queue
}

// Stats holds the counters of a queue, or their sum for a device, since it was opened.
type Stats struct {
	ReadPackets, ReadBytes       uint64
	WrittenPackets, WrittenBytes uint64
	// DroppedFull counts packets for which the kernel had no room (EAGAIN, ENOBUFS, ENOMEM). DroppedDown counts those written while the
	// interface was down (EIO, ENETDOWN). DroppedRefused counts those that the kernel or the segmenter found malformed.
	DroppedFull, DroppedDown, DroppedRefused uint64
}

// Open creates or attaches to the TAP that cfg describes. Its errors name the remedy where one is known.
func Open(cfg Config) (*Device, error) {
	if cfg.Queues <= 0 {
		cfg.Queues = 1
	}
	if cfg.TxQueueLen == 0 {
		cfg.TxQueueLen = DefaultTxQueueLen
	}
	if len(cfg.Name) > 15 {
		return nil, fmt.Errorf("open tap: name %q is longer than 15 bytes", cfg.Name)
	}
	var d *Device
	err := inNamespace(cfg.Namespace, func() error {
		var err error
		if d, err = openBackend(cfg); err != nil {
			return err
		}
		if err = d.configure(cfg); err != nil {
			d.Close()
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("open tap %s: %w", cfg.Name, err)
	}
	return d, nil
}

func openBackend(cfg Config) (*Device, error) {
	switch cfg.Backend {
	case Kernel:
		return openKernel(cfg)
	case Water:
		return openWater(cfg)
	case Auto:
		d, err := openKernel(cfg)
		if !errors.Is(err, ErrRefused) {
			return d, err
		}
		w, werr := openWater(cfg)
		if werr != nil {
			return nil, errors.Join(err, werr)
		}
		w.fallback = err
		return w, nil
	}
	return nil, fmt.Errorf("unknown %v", cfg.Backend)
}

// Name returns the name of the interface.
func (d *Device) Name() string { return d.name }

// MTU returns the MTU that the interface had when it was opened.
func (d *Device) MTU() int { return d.mtu }

// Backend returns Kernel or Water, never Auto.
func (d *Device) Backend() Backend { return d.backend }

// Fallback returns the error that made Auto fall back to Water, or nil.
func (d *Device) Fallback() error { return d.fallback }

// Offloads reports whether the kernel hands out and accepts super-frames and partial checksums.
func (d *Device) Offloads() bool { return d.features != 0 }

// UDPSegmentation reports whether the offloads include UDP super-frames (Linux 6.2 and later).
func (d *Device) UDPSegmentation() bool { return d.features&usoFeatures != 0 }

// Queues returns the device's queues. The caller must not modify the slice.
func (d *Device) Queues() []*Queue { return d.queues }

// Stats sums the queues' counts.
func (d *Device) Stats() Stats {
	var sum Stats
	for _, q := range d.queues {
		sum = sum.Add(q.Stats())
	}
	return sum
}

// Add returns the sum of s and o.
func (s Stats) Add(o Stats) Stats {
	s.ReadPackets += o.ReadPackets
	s.ReadBytes += o.ReadBytes
	s.WrittenPackets += o.WrittenPackets
	s.WrittenBytes += o.WrittenBytes
	s.DroppedFull += o.DroppedFull
	s.DroppedDown += o.DroppedDown
	s.DroppedRefused += o.DroppedRefused
	return s
}

// Close closes every queue, and removes the interface unless it persists. It does not wake a goroutine that is blocked in poll(2).
// A second call returns os.ErrClosed.
func (d *Device) Close() error {
	var errs []error
	for _, q := range d.queues {
		errs = append(errs, q.file.Close())
	}
	return errors.Join(errs...)
}

// FromFile adopts the descriptor of a TAP that another process opened with IFF_TAP, IFF_NO_PI and IFF_VNET_HDR, possibly in another
// namespace. It takes ownership of fd, even on failure. The device has one queue and the Kernel backend. Offloads are requested again.
func FromFile(fd int) (*Device, error) {
	d, err := adopt(fd)
	if err != nil {
		return nil, fmt.Errorf("adopt tap descriptor %d: %w", fd, err)
	}
	return d, nil
}

// counters are a queue's live Stats.
type counters struct {
	readPackets, readBytes                   atomic.Uint64
	writtenPackets, writtenBytes             atomic.Uint64
	droppedFull, droppedDown, droppedRefused atomic.Uint64
}

func newDevice(name string, backend Backend, features uint, files []*os.File) (*Device, error) {
	d := &Device{name: name, backend: backend, features: features}
	for i, f := range files {
		q, err := newQueue(f, backend == Water)
		if err != nil {
			for _, f := range files[i:] {
				f.Close()
			}
			d.Close()
			return nil, err
		}
		d.queues = append(d.queues, q)
	}
	return d, nil
}
