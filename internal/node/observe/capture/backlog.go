package capture

import (
	"context"
	"slices"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/util/queue"
)

const (
	maxBacklog     = 8 << 20   // bytes
	maxBatch       = 128 << 10 // bytes that are sent at once
	packetOverhead = 160       // bytes of memory for a packet, beside its data
	maxOvertaken   = 256       // packets that one with an earlier timestamp may overtake
)

// A backlog holds the events that a reader has not taken yet. Other events overtake packets, so a slow reader learns of drops at once.
type backlog struct {
	hold time.Duration // how long a packet waits for those with earlier timestamps
	wake chan struct{}

	mu      sync.Mutex
	events  []api.CaptureEvent
	dropped map[int]uint64
	packets []held
	size    int
	closed  bool
}

type held struct {
	*api.CapturedPacket
	due time.Time
}

func newBacklog(hold time.Duration) *backlog {
	return &backlog{hold: hold, wake: make(chan struct{}, 1), dropped: map[int]uint64{}}
}

func (b *backlog) change(do func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	do()
	queue.Wake(b.wake)
}

// announce adds an event that is never dropped. The caller limits their number.
func (b *backlog) announce(e api.CaptureEvent) { b.change(func() { b.events = append(b.events, e) }) }

func (b *backlog) drop(index int, packets uint64) { b.change(func() { b.dropped[index] += packets }) }

// close makes drain return once the backlog is empty.
func (b *backlog) close() { b.change(func() { b.closed = true }) }

// add adds a packet, or drops it if the backlog is full.
func (b *backlog) add(p *api.CapturedPacket) {
	b.change(func() {
		if b.size >= maxBacklog {
			b.dropped[p.Interface]++
			return
		}
		now, at := time.Now(), len(b.packets)
		for at > max(0, len(b.packets)-maxOvertaken) && b.packets[at-1].Time.After(p.Time) && b.packets[at-1].due.After(now) {
			at--
		}
		b.packets, b.size = slices.Insert(b.packets, at, held{p, now.Add(b.hold)}), b.size+cost(p)
	})
}

func cost(p *api.CapturedPacket) int { return packetOverhead + len(p.Data) + len(p.Comment) }

// take removes the next events. If there are none, it returns when to try again, or whether none will come.
func (b *backlog) take() (batch []api.CaptureEvent, due <-chan time.Time, done bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	batch, b.events = b.events, nil
	for index, n := range b.dropped {
		batch = append(batch, api.CaptureEvent{Dropped: map[int]uint64{index: n}})
	}
	clear(b.dropped)
	for now, before := time.Now(), b.size; len(b.packets) > 0 && before-b.size < maxBatch; {
		p := b.packets[0]
		if p.due.After(now) && !b.closed {
			return batch, time.After(p.due.Sub(now)), false
		}
		batch, b.size = append(batch, api.CaptureEvent{Packet: p.CapturedPacket}), b.size-cost(p.CapturedPacket)
		b.packets[0], b.packets = held{}, b.packets[1:]
	}
	return batch, nil, b.closed && batch == nil
}

// drain sends events until the backlog is closed and empty, ctx ends, or send fails.
func (b *backlog) drain(ctx context.Context, send func([]api.CaptureEvent) error) error {
	for ctx.Err() == nil {
		batch, due, done := b.take()
		switch {
		case done:
			return nil
		case batch != nil:
			if err := send(batch); err != nil {
				return err
			}
			continue
		}
		select {
		case <-b.wake:
		case <-due:
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}
