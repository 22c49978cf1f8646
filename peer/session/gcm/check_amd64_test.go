package gcm

import (
	"crypto/cipher"
	"strings"
	"sync"
	"testing"
)

func TestKnownAnswers(t *testing.T) {
	eachOf(t, ways(), func(t *testing.T, both maker) {
		c, _ := both([32]byte(pattern(32)))
		if err := checkAnswers(c); err != nil {
			t.Fatal(err)
		}
	})
}

// faulty is an AEAD with one fault, which is named like the error that it should cause.
type faulty struct {
	cipher.AEAD
	fault string
}

func (f faulty) Seal(dst, nonce, plain, additional []byte) []byte {
	sealed := f.AEAD.Seal(dst, nonce, plain, additional)
	if f.fault == "wrong ciphertext or tag" {
		sealed[0] ^= 1
	}
	return sealed
}

func (f faulty) Open(dst, nonce, sealed, additional []byte) ([]byte, error) {
	plain, err := f.AEAD.Open(dst, nonce, sealed, additional)
	switch f.fault {
	case "valid tag refused":
		return nil, errOpen
	case "wrong plaintext":
		clear(plain)
	case "forged tag accepted":
		return plain, nil
	}
	return plain, err
}

func TestCheckFindsFaults(t *testing.T) {
	key := [32]byte(pattern(32))
	for _, fault := range []string{"wrong ciphertext or tag", "valid tag refused", "wrong plaintext", "forged tag accepted"} {
		err := checkAnswers(faulty{byStandard(&key), fault})
		if err == nil || !strings.HasSuffix(err.Error(), fault) {
			t.Errorf("got %v, want %q", err, fault)
		}
	}
}

func TestNewUsesWidestAssembly(t *testing.T) {
	needsAssembly(t)
	if err := Check(); err != nil {
		t.Fatal(err)
	}
	c, err := New(&[32]byte{1})
	if err != nil {
		t.Fatal(err)
	}
	if v, ok := c.(*vectors); !ok || v.narrow == hasWide {
		t.Errorf("New returned a %T that is not the widest assembly", c)
	}
}

// New falls back if an answer differs, even without an earlier call of Check.
func TestNewFallsBack(t *testing.T) {
	needsAssembly(t)
	last := &knownAnswers[len(knownAnswers)-1]
	right := *last
	t.Cleanup(func() {
		*last = right
		checkOnce = sync.OnceValue(checkAssembly)
	})
	last.digest = knownAnswers[0].digest
	checkOnce = sync.OnceValue(checkAssembly)

	key := [32]byte(pattern(32))
	c, err := New(&key)
	if err != nil {
		t.Fatal(err)
	}
	if _, ok := c.(*vectors); ok || Vectors() {
		t.Error("the assembly is still in use")
	}
	if Check() == nil {
		t.Error("Check reports no error")
	}
	if err := right.check(c); err != nil {
		t.Errorf("the fallback: %v", err)
	}
}
