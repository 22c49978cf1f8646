package docker

import (
	"errors"
	"log/slog"
	"net"
	"path/filepath"
	"testing"
	"time"

	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime/plugin"
)

// A second daemon does not take the socket while the first one restarts.
func TestYieldedSocketStaysFree(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "s")
	first, err := plugin.Listen(path)
	if err != nil {
		t.Fatal(err)
	}
	board, log := failure.NewBoard(slog.New(slog.DiscardHandler))
	second := openSocket(path, log, "taken")
	second.yield()
	first.Close()
	time.AfterFunc(reopenMin+reopenMin/2, func() { second.Close() })
	if _, err := second.Accept(); !errors.Is(err, net.ErrClosed) || second.isOpen() || len(board.Texts()) > 0 {
		t.Errorf("Accept: %v; open: %v; failures: %q", err, second.isOpen(), board.Texts())
	}
}
