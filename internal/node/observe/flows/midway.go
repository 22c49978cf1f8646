package flows

import (
	"context"
	"time"

	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/stack/tally"
)

// orientTime bounds the time that one reading spends on looking into containers. Without root, each look starts a process.
const orientTime = 5 * time.Second

// orient turns the counts of the kind Midway into those of a client and a service. The end with a listening socket is the server. If
// neither end can be asked, it is the one with the lower port.
func (r *Recorder) orient(ctx context.Context, counts []tally.Count) []tally.Count {
	ctx, cancel := context.WithTimeout(ctx, orientTime)
	defer cancel()
	listening := map[members.Place]map[uint16]bool{} // nil for a place that cannot be asked
	ports := func(p members.Place) map[uint16]bool {
		if _, asked := listening[p]; !asked && ctx.Err() == nil {
			listening[p] = r.Listening(ctx, p)
		}
		return listening[p]
	}
	if len(r.replies) > tally.Size {
		clear(r.replies)
	}
	for i := range counts {
		c := &counts[i]
		if c.Kind != tally.Midway {
			continue
		}
		reply, known := r.replies[c.Key]
		switch from, to := placesOf(c.Key); {
		case known:
		case ports(from) != nil:
			reply = ports(from)[c.FromPort]
		case ports(to) != nil:
			reply = !ports(to)[c.Port]
		default:
			reply = c.FromPort < c.Port
		}
		if r.replies[c.Key] = reply; reply {
			c.From, c.To, c.Port = c.To, c.From, c.FromPort
		}
		c.Kind, c.FromPort, c.Events = tally.Seen, 0, 0
	}
	return counts
}
