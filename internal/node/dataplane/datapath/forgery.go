package datapath

import (
	"net/netip"
	"slices"
	"sync"
	"time"

	"weave.example/weave/runtime"
	"weave.example/weave/stack/filter"
)

// keptSources is the number of different sources of dropped frames that a port remembers.
const keptSources = 8

// forgery notes the frames that a port's guard drops, as the kernel's guard does. Times count from the data plane's start.
type forgery struct {
	mu      sync.Mutex
	steps   int
	stepped time.Duration // when steps last grew
	sources [keptSources]forgedSource
}

type forgedSource struct {
	mac  runtime.MAC
	addr netip.Addr    // invalid if the frame has none
	at   time.Duration // 0 in an unused entry
}

// note records a dropped frame. It does not allocate.
func (f *forgery) note(now time.Duration, frame []byte) {
	mac, addr := filter.SourceOf(frame)
	if addr.Is6() && addr.IsLinkLocalUnicast() {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if now-f.stepped >= runtime.ForgeryTimeout {
		f.steps = 0
	}
	if f.steps == 0 || now-f.stepped >= runtime.ForgeryStep {
		f.steps++
		f.stepped = now
	}
	replaced := slices.IndexFunc(f.sources[:keptSources-1], func(s forgedSource) bool { return s.mac == mac && s.addr == addr })
	if replaced < 0 {
		replaced = keptSources - 1
	}
	copy(f.sources[1:], f.sources[:replaced])
	f.sources[0] = forgedSource{mac, addr, now}
}

func (f *forgery) read(now time.Duration) (out runtime.Forgery) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if now-f.stepped >= runtime.ForgeryTimeout {
		return out
	}
	out.Steps = f.steps
	for _, s := range f.sources {
		if s.at == 0 || now-s.at >= runtime.ForgeryTimeout {
			break
		}
		if !slices.Contains(out.MACs, s.mac) {
			out.MACs = append(out.MACs, s.mac)
		}
		if s.addr.IsValid() && !slices.Contains(out.Addrs, s.addr) {
			out.Addrs = append(out.Addrs, s.addr)
		}
	}
	return out
}

// Forgery returns what a port's guard has dropped of late.
func (dp *Dataplane) Forgery(p *LocalPort) runtime.Forgery { return p.forgery.read(dp.now()) }
