package config

import (
	"slices"
	"testing"

	"weave.example/weave/peer"
)

// A copy of a Config does not derive its secrets again, and shares none with a caller.
func TestSecretsAreDerivedOnce(t *testing.T) {
	c := Config{Passwords: []string{"one", "two", "one"}}
	first, err := c.Secrets()
	if err != nil {
		t.Fatal(err)
	}
	clear(first)
	var got []peer.Secret
	allocations := testing.AllocsPerRun(10, func() {
		copied := c
		got, err = copied.Secrets()
	})
	if want := []peer.Secret{peer.SecretOf("one"), peer.SecretOf("two")}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v and error %v, want %v", got, err, want)
	}
	if allocations > 1 {
		t.Errorf("%v allocations, want only that of the result", allocations)
	}
}
