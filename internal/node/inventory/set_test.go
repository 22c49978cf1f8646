package inventory

import (
	"log/slog"
	"testing"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/util/failure"
)

// Missing TLS files refuse a first launch. Later they are a problem, and the daemon starts.
func TestEngineWithoutItsFiles(t *testing.T) {
	const endpoint = "tcp://127.0.0.1:2376"
	t.Setenv("DOCKER_HOST", endpoint)
	t.Setenv("DOCKER_TLS_VERIFY", "1")
	t.Setenv("DOCKER_CERT_PATH", t.TempDir())
	var cfg config.Config
	cfg.Engines.Docker = endpoint
	board, log := failure.NewBoard(slog.New(slog.DiscardHandler))
	defer board.Close()
	if _, err := OpenEngines(cfg, false, log); err == nil {
		t.Error("a first launch accepts the engine")
	}
	if all, err := OpenEngines(cfg, true, log); err != nil || len(all) != 0 || len(board.Texts()) != 1 {
		t.Errorf("a later start has the engines %v, the error %v and the problems %q", all, err, board.Texts())
	}
}
