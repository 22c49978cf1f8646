package session

import (
	"errors"
	"testing"
)

// A batch produces the same messages as Seal, shares its counter, and the other end opens them.
func TestBatchSealsAsSealDoes(t *testing.T) {
	eachSuite(t, func(t *testing.T, suite Suite) {
		k, other := newTestKeypairs(t, suite)
		twin, _ := newTestKeypairs(t, suite)
		batch, err := k.Batch(3)
		if err != nil || !batch.Begun() {
			t.Fatal(err)
		}
		between, err := k.Seal(nil, []byte("between"))
		if err != nil {
			t.Fatal(err)
		}
		var messages [][]byte
		for _, text := range []string{"first", "second"} { // the third counter value is never used
			messages = append(messages, batch.Seal(nil, []byte(text)))
		}
		batch.End()
		if batch.Begun() {
			t.Error("the row goes on")
		}
		messages = append(messages, between)
		for i, text := range []string{"first", "second", "", "between"} {
			want, err := twin.Seal(nil, []byte(text))
			if err != nil {
				t.Fatal(err)
			}
			if text == "" {
				continue
			}
			got := messages[min(i, 2)]
			if string(got) != string(want) {
				t.Errorf("%q: got %x, want %x", text, got, want)
			}
			if plain, err := other.Open(got); err != nil || string(plain) != text {
				t.Errorf("%q: %q, %v", text, plain, err)
			}
		}
	})
}

// A refused batch does not hold the key and records no activity. A batch larger than the remaining counter range uses it up.
func TestBatchRefusals(t *testing.T) {
	k, responder := newTestKeypairs(t, SuiteAESGCM)
	if _, err := responder.Batch(1); !errors.Is(err, ErrUnconfirmed) {
		t.Errorf("unconfirmed: %v", err)
	}
	limit := k.limits.reject(SuiteAESGCM)
	k.counter.Store(limit - 2)
	if _, err := k.Batch(3); !errors.Is(err, ErrExhausted) {
		t.Errorf("more than there are: %v", err)
	}
	if _, err := k.Batch(1); !errors.Is(err, ErrExhausted) {
		t.Errorf("the rest: %v", err)
	}
	k.counter.Store(limit - 2)
	batch, err := k.Batch(2)
	if err != nil {
		t.Fatalf("the last two: %v", err)
	}
	batch.End()
	if at := k.keys.lastSent.Load(); at != 0 {
		t.Errorf("sent at %d, but nothing was", at)
	}
	if _, err := k.Batch(1); !errors.Is(err, ErrExhausted) {
		t.Errorf("after the last: %v", err)
	}
	if n := k.sealing.users.Load(); n != 0 {
		t.Errorf("%d users are inside", n)
	}
	k.Zero()
	if _, err := k.Batch(1); !errors.Is(err, ErrExpired) {
		t.Errorf("zeroed: %v", err)
	}
}

// A key that is zeroed during a batch is wiped when the batch ends, and the batch's messages are valid.
func TestBatchHoldsKey(t *testing.T) {
	k, other := newTestKeypairs(t, SuiteAESGCM)
	batch, err := k.Batch(2)
	if err != nil {
		t.Fatal(err)
	}
	k.Zero()
	if plain, err := other.Open(batch.Seal(nil, []byte("late"))); err != nil || string(plain) != "late" {
		t.Errorf("%q, %v", plain, err)
	}
	if zeroed(k.send) {
		t.Error("wiped during the batch")
	}
	if k.keys.awaiting.Load() != 0 {
		t.Error("the batch reported messages before its end")
	}
	batch.End()
	if !zeroed(k.send) {
		t.Error("not wiped")
	}
	if k.keys.awaiting.Load() == 0 {
		t.Error("nothing is known of the message")
	}
}

func TestBatchOver(t *testing.T) {
	k, _ := newTestKeypairs(t, SuiteAESGCM)
	batch, err := k.Batch(1)
	if err != nil {
		t.Fatal(err)
	}
	defer batch.End()
	batch.Seal(nil, nil)
	defer func() {
		if recover() == nil {
			t.Error("a number was used twice")
		}
	}()
	batch.Seal(nil, nil)
}
