package clients

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"weave.example/weave/internal/util/failure"
	"weave.example/weave/stack/gateway"
)

func TestLinkFailsWhileWanted(t *testing.T) {
	board, log := failure.NewBoard(slog.New(slog.DiscardHandler))
	l := links{log: log, neighbours: new(gateway.Neighbours), open: map[gateway.Link]*link{}, failed: map[gateway.Link]time.Time{}}
	attempts := 0
	l.Contested = func(uint16) error {
		attempts++
		return errors.New("contested")
	}
	wanted := map[gateway.Link]bool{gateway.LinkTo(7): true}
	now := time.Now()
	l.keep(wanted, now)
	l.keep(wanted, now.Add(reopenAfter))
	if got := board.Texts(); len(got) != 1 || attempts != 2 {
		t.Errorf("after %d attempts the failures are %q", attempts, got)
	}
	l.keep(nil, now)
	if got := board.Texts(); len(got) != 0 {
		t.Errorf("a link that is not wanted fails: %q", got)
	}
}

func TestSeatFailureEndsWithGuest(t *testing.T) {
	board, log := failure.NewBoard(slog.New(slog.DiscardHandler))
	g := &Gateway{Catalogue: &Catalogue{Log: log}}
	c := &guest{ID: "1", Name: "phone", retake: map[string]time.Time{"shop": time.Now()}}
	g.noteSeat(c, "shop", errors.New("full"))
	if got := board.Texts(); len(got) != 1 {
		t.Errorf("the failures are %q", got)
	}
	g.forgetSeats(c)
	if got := board.Texts(); len(got) != 0 {
		t.Errorf("the failures of a client that has gone are %q", got)
	}
}
