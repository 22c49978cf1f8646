package api

import (
	"testing"

	"weave.example/weave/internal/nstest"
)

func TestBusySocketIsNotStale(t *testing.T) {
	path := nstest.BusySocket(t)
	if _, err := listenUnix(path); err == nil {
		t.Error("a socket with a full backlog was taken for stale")
	}
}
