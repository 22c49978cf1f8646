package allocator

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// shortageTimeout limits how long Shortage may delay the creation of a container.
const shortageTimeout = time.Second

// Shortage explains why no address can be allocated now. It returns "" if it knows no reason.
func (l *Loop) Shortage(ctx context.Context) string {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	shared := make(chan error, 1)
	go func() { shared <- l.Prime(ctx) }() // returns at once if the ring exists
	select {
	case <-shared:
	case <-ctx.Done():
	case <-time.After(shortageTimeout):
	}
	if reasons, _ := l.Waiting(); len(reasons) > 0 {
		return strings.Join(reasons, "; ")
	}
	v := l.View()
	if v == nil || !v.HasRing || v.Owned < 1<<(32-l.Cfg.Range.Bits()) || uint64(v.LocalUsed)+2 < v.Owned {
		return "" // another peer may have free addresses, or this one has some besides the unusable first and last
	}
	return fmt.Sprintf("all addresses of %s are in use", l.Cfg.Range)
}
