package proxy

import (
	"testing"

	"weave.example/weave/internal/testing/nstest"
)

func TestBusySocketIsNotStale(t *testing.T) {
	path := nstest.BusySocket(t)
	if err := makeRoom(path); err == nil {
		t.Error("a socket with a full backlog was taken for stale")
	}
}
