package names

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"weave.example/weave/internal/node/nodetest"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/wait"
)

// A failed task is a problem until it succeeds, or its container has left.
func TestRepair(t *testing.T) {
	b := nodetest.NewBase(t)
	board, log := failure.NewBoard(slog.New(slog.DiscardHandler))
	defer board.Close()
	g := &Registrar{Records: b.Records, Ports: b.Ports, Log: log}
	full := errors.New("the disk is full")
	for i, name := range []string{"repaired", "gone", "broken"} {
		c := nodetest.Container(i+1, name)
		if name != "gone" {
			b.Attach(t, c, 0, fmt.Sprintf("10.32.0.%d/12", i+1))
		}
		g.repair(c.ID, name, "lacks a file", full, func(context.Context) error {
			if name == "repaired" {
				return nil
			}
			return full
		})
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	wait.Until(ctx, 10*time.Millisecond, func() bool { return len(board.Texts()) <= 1 })
	expect(t, "the problems", board.Texts(), "[a container lacks a file (container broken): the disk is full]")
}
