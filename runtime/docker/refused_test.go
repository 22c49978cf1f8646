package docker

import (
	"errors"
	"testing"

	"weave.example/weave/runtime"
)

// Podman 5 returns this 500 for a --rm container that exits during the request.
func TestContainerThatVanishes(t *testing.T) {
	said := errors.New("Error response from daemon: no container with ID 12ab found in database: no such container")
	if err := (&Engine{name: "podman"}).notFound("12ab", said); !errors.Is(err, runtime.ErrNoContainer) {
		t.Errorf("got %v", err)
	}
	said = errors.New("Error response from daemon: out of order")
	if err := (&Engine{name: "podman"}).notFound("12ab", said); errors.Is(err, runtime.ErrNoContainer) {
		t.Errorf("got %v", err)
	}
}
