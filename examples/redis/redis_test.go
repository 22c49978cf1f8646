// These tests cut Redis off under its own client library. Run them with: go test

package example

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

var password = rand.Text() // every user of the machine can reach a published port

func startRedis(t *testing.T) *lab {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "redis.conf"), fmt.Appendf(nil, "requirepass %s\nmasterauth %[1]s\n", password), 0o600); err != nil {
		t.Fatal(err)
	}
	return startLab(t, "lab.yaml", dir)
}

func connect(l *lab, node string) *redis.Client {
	client := redis.NewClient(&redis.Options{Addr: l.address(node, 6379), Password: password, ReadTimeout: 2 * time.Second, MaxRetries: -1})
	l.t.Cleanup(func() { client.Close() })
	return client
}

func expect[T comparable](t *testing.T, reply interface{ Result() (T, error) }, want T) {
	t.Helper()
	if got, err := reply.Result(); got != want || err != nil {
		t.Fatalf("got %v, %v, want %v", got, err, want)
	}
}

func TestClientIsCutOff(t *testing.T) {
	t.Parallel()
	l, ctx := startRedis(t), t.Context()
	client := connect(l, "primary")
	expect(t, client.Set(ctx, "colour", "red", 0), "OK")

	l.do("cut", "host", "primary")
	if err := client.Get(ctx, "colour").Err(); !os.IsTimeout(err) {
		t.Fatalf("got %v, want a timeout", err)
	}

	l.do("heal")
	expect(t, client.Get(ctx, "colour"), "red")
}

func TestReplicaCatchesUp(t *testing.T) {
	t.Parallel()
	l, ctx := startRedis(t), t.Context()
	primary, replica := connect(l, "primary"), connect(l, "replica")
	expect(t, primary.Wait(ctx, 1, 20*time.Second), 1) // the replica has connected
	expect(t, primary.Set(ctx, "colour", "red", 0), "OK")
	expect(t, primary.Wait(ctx, 1, 20*time.Second), 1)

	l.do("cut", "primary", "replica")
	expect(t, primary.Set(ctx, "colour", "blue", 0), "OK")
	expect(t, primary.Wait(ctx, 1, 200*time.Millisecond), 0)
	expect(t, replica.Get(ctx, "colour"), "red")

	l.do("heal")
	expect(t, primary.Wait(ctx, 1, 20*time.Second), 1)
	expect(t, replica.Get(ctx, "colour"), "blue")
}
