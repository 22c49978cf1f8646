package gcm

import (
	"bytes"
	"crypto/cipher"
	"fmt"
	"maps"
	mathrand "math/rand/v2"
	"runtime"
	"testing"

	"pgregory.net/rapid"

	"weave.example/weave/internal/testing/skip"
)

// A way is the constructor of an implementation.
type way = func(*[32]byte) cipher.AEAD

// ways returns assemblyWays and the standard library's implementation.
func ways() map[string]way {
	all := map[string]way{"standard": byStandard}
	maps.Copy(all, assemblyWays())
	return all
}

// needsAssembly skips a test if no assembly can run.
func needsAssembly(t testing.TB) {
	t.Helper()
	if runtime.GOARCH != "amd64" { // this build has no assembly
		t.Skip(skip.Elsewhere, "units, on amd64")
	}
	if len(assemblyWays()) == 0 {
		skip.Because(t, "no assembly is tested: it needs amd64 with AES-NI, PCLMULQDQ and AVX2")
	}
}

// each runs test with every implementation in assembly, and the standard library's as the oracle.
func each(t *testing.T, test func(t *testing.T, both maker)) {
	needsAssembly(t)
	eachOf(t, assemblyWays(), test)
}

// eachOf is like each for the given implementations. They may include the standard library's only if test ignores the oracle.
func eachOf(t *testing.T, ways map[string]way, test func(t *testing.T, both maker)) {
	for name, way := range ways {
		t.Run(name, func(t *testing.T) {
			test(t, func(key [32]byte) (ours, oracle cipher.AEAD) {
				oracle, err := NewStandard(&key)
				if err != nil {
					t.Fatal(err)
				}
				return way(&key), oracle
			})
		})
	}
}

// byStandard is the standard library's.
func byStandard(key *[32]byte) cipher.AEAD {
	c, err := NewStandard(key)
	if err != nil {
		panic(err) // it takes every key of 32 bytes
	}
	return c
}

// maker makes an implementation and its oracle.
type maker = func(key [32]byte) (ours, oracle cipher.AEAD)

func random(rng *mathrand.Rand, n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(rng.Uint32())
	}
	return b
}

// Seal equals the standard library's and Open reverses it, in place and apart, for every length up to several stretches and for some long
// ones.
func TestEqualsStandardLibrary(t *testing.T) {
	each(t, func(t *testing.T, both maker) {
		rng := mathrand.New(mathrand.NewPCG(7, 9))
		lengths := []int{1 << 14, 1<<16 - 1, 1 << 16, 300_000}
		for n := range 1700 {
			lengths = append(lengths, n)
		}
		for _, n := range lengths {
			ours, oracle := both([32]byte(random(rng, 32)))
			equalsOracle(t, ours, oracle, rng, n)
		}
	})
}

func equalsOracle(t *testing.T, ours, oracle cipher.AEAD, rng *mathrand.Rand, n int) {
	t.Helper()
	nonce, plain, tag := random(rng, 12), random(rng, n), oracle.Overhead()
	prefix := random(rng, rng.IntN(40))
	want := oracle.Seal(bytes.Clone(prefix), nonce, plain, nil)
	if got := ours.Seal(bytes.Clone(prefix), nonce, plain, nil); !bytes.Equal(got, want) {
		t.Fatalf("%d bytes seal differently", n)
	}
	sealed := want[len(prefix):]
	place := append(make([]byte, 0, n+2*tag), plain...)
	behind := place[n+tag : n+2*tag]
	if got := ours.Seal(place[:0], nonce, place, nil); !bytes.Equal(got, sealed) {
		t.Fatalf("%d bytes seal differently in place", n)
	}
	got, err := ours.Open(bytes.Clone(prefix), nonce, sealed, nil)
	if err != nil || !bytes.Equal(got[len(prefix):], plain) || !bytes.Equal(got[:len(prefix)], prefix) {
		t.Fatalf("%d bytes open differently: %v", n, err)
	}
	copy(place[:n+tag], sealed)
	if got, err = ours.Open(place[:0], nonce, place[:n+tag], nil); err != nil || !bytes.Equal(got, plain) {
		t.Fatalf("%d bytes open differently in place: %v", n, err)
	}
	if !bytes.Equal(place[n:n+tag], sealed[n:]) || !bytes.Equal(behind, make([]byte, tag)) {
		t.Fatalf("with %d bytes something behind them was written", n)
	}
}

func TestRefusesForgeries(t *testing.T) {
	eachOf(t, ways(), func(t *testing.T, both maker) {
		rapid.Check(t, func(t *rapid.T) { refusesForgery(t, both) })
	})
}

// Open rejects a flipped bit, a truncated message and a wrong nonce, and leaves no plaintext.
func refusesForgery(t *rapid.T, both maker) {
	var key [32]byte
	copy(key[:], rapid.SliceOfN(rapid.Byte(), 32, 32).Draw(t, "key"))
	ours, _ := both(key)
	nonce := rapid.SliceOfN(rapid.Byte(), 12, 12).Draw(t, "nonce")
	plain := bytes.Repeat([]byte{0xa5}, rapid.IntRange(0, 1000).Draw(t, "length"))
	sealed := ours.Seal(nil, nonce, plain, nil)
	bit := rapid.IntRange(0, len(sealed)*8-1).Draw(t, "bit")
	forged := bytes.Clone(sealed)
	forged[bit/8] ^= 1 << (bit % 8)
	out := make([]byte, 0, len(plain))
	if got, err := ours.Open(out, nonce, forged, nil); err == nil || got != nil {
		t.Fatal("a forgery was opened")
	}
	if bytes.Contains(out[:len(plain)], []byte{0xa5, 0xa5, 0xa5, 0xa5}) {
		t.Fatal("a forgery's plaintext came out")
	}
	if _, err := ours.Open(nil, nonce, sealed[:len(sealed)-1], nil); err == nil {
		t.Fatal("a cut message was opened")
	}
	nonce[0] ^= 1
	if _, err := ours.Open(nil, nonce, sealed, nil); err == nil {
		t.Fatal("another nonce opened it")
	}
}

// The result equals the standard library's at each of 64 alignments, with up to four blocks of additional data and several lengths.
func TestEqualsAtAnyAlignment(t *testing.T) {
	each(t, func(t *testing.T, both maker) {
		rng := mathrand.New(mathrand.NewPCG(11, 13))
		ours, oracle := both([32]byte(random(rng, 32)))
		for at := range 64 {
			for _, n := range []int{0, 1, 15, 16, 17, 63, 64, 255, 256, 257, 511, 1400, rng.IntN(3000)} {
				nonce, extra := random(rng, 12), random(rng, at)
				plain := random(rng, at+n)[at:]
				place := make([]byte, 64+n+tagOf(ours))
				to := rng.IntN(64)
				for _, additional := range [][]byte{nil, extra} {
					want := oracle.Seal(nil, nonce, plain, additional)
					if got := ours.Seal(place[to:to], nonce, plain, additional); !bytes.Equal(got, want) {
						t.Fatalf("%d bytes from %d to %d, with %d more, seal differently", n, at, to, len(additional))
					}
					sealed := append(make([]byte, at), want...)[at:]
					if got, err := ours.Open(place[to:to], nonce, sealed, additional); err != nil || !bytes.Equal(got, plain) {
						t.Fatalf("%d bytes from %d to %d, with %d more, open differently: %v", n, at, to, len(additional), err)
					}
				}
			}
		}
	})
}

func tagOf(c cipher.AEAD) int { return c.Overhead() }

// The result equals the standard library's for random input.
func TestEqualsForAnyInput(t *testing.T) {
	each(t, func(t *testing.T, both maker) {
		rapid.Check(t, func(t *rapid.T) {
			bytesOf := func(what string, least, most int) []byte {
				return rapid.SliceOfN(rapid.Byte(), least, most).Draw(t, what)
			}
			ours, oracle := both([32]byte(bytesOf("key", 32, 32)))
			nonce, extra := bytesOf("nonce", 12, 12), bytesOf("additional", 0, 80)
			plain := bytesOf("plain", 0, 700)
			for _, additional := range [][]byte{nil, extra} { // only a call without additional data reaches the assembly
				sealed := ours.Seal(nil, nonce, plain, additional)
				if !bytes.Equal(sealed, oracle.Seal(nil, nonce, plain, additional)) {
					t.Fatal("sealed differently")
				}
				if got, err := ours.Open(nil, nonce, sealed, additional); err != nil || !bytes.Equal(got, plain) {
					t.Fatalf("opened %x, %v", got, err)
				}
			}
		})
	})
}

// Calls with additional data go to the standard library.
func TestAdditionalData(t *testing.T) {
	each(t, func(t *testing.T, both maker) {
		ours, oracle := both([32]byte{1})
		nonce, extra := make([]byte, 12), []byte("header")
		sealed := ours.Seal(nil, nonce, []byte("text"), extra)
		if got, err := oracle.Open(nil, nonce, sealed, extra); err != nil || string(got) != "text" {
			t.Fatal(string(got), err)
		}
		if got, err := ours.Open(nil, nonce, sealed, extra); err != nil || string(got) != "text" {
			t.Fatal(string(got), err)
		}
		if _, err := ours.Open(nil, nonce, nil, nil); err == nil {
			t.Fatal("nothing was opened")
		}
	})
}

func TestOverlap(t *testing.T) {
	eachOf(t, ways(), func(t *testing.T, both maker) {
		ours, _ := both([32]byte{1})
		buf := make([]byte, 300)
		defer func() {
			if recover() == nil {
				t.Fatal("input and output overlap, and nobody noticed")
			}
		}()
		ours.Seal(buf[8:8], make([]byte, 12), buf[:200], nil)
	})
}

func TestNoAllocation(t *testing.T) {
	eachOf(t, ways(), func(t *testing.T, both maker) {
		ours, _ := both([32]byte{1})
		buf, nonce := make([]byte, 1400, 1416), make([]byte, 12)
		if n := testing.AllocsPerRun(100, func() {
			sealed := ours.Seal(buf[:0], nonce, buf, nil)
			if _, err := ours.Open(buf[:0], nonce, sealed, nil); err != nil {
				t.Fatal(err)
			}
		}); n != 0 {
			t.Errorf("%v allocations", n)
		}
	})
}

func FuzzSeal(f *testing.F) {
	needsAssembly(f)
	f.Add([]byte("key"), []byte("nonce"), []byte("plain"))
	f.Add([]byte("key"), []byte("nonce"), make([]byte, 1100))
	f.Fuzz(func(t *testing.T, key, nonce, plain []byte) {
		var k [32]byte
		var n [12]byte
		copy(k[:], key)
		copy(n[:], nonce)
		oracle, err := NewStandard(&k)
		if err != nil {
			t.Fatal(err)
		}
		want := oracle.Seal(nil, n[:], plain, nil)
		for name, way := range assemblyWays() {
			ours := way(&k)
			sealed := ours.Seal(nil, n[:], plain, nil)
			if !bytes.Equal(sealed, want) {
				t.Fatal(name, "differs from the standard library")
			}
			if got, err := ours.Open(nil, n[:], sealed, nil); err != nil || !bytes.Equal(got, plain) {
				t.Fatal(name, err)
			}
		}
	})
}

func Benchmark(b *testing.B) {
	nonce := make([]byte, 12)
	for name, way := range ways() {
		a := way(&[32]byte{1})
		for _, n := range []int{64, 1400, 8192, 60000} {
			buf := make([]byte, n, n+16)
			sealed := a.Seal(nil, nonce, buf, nil)
			b.Run(fmt.Sprintf("seal/%d/%s", n, name), func(b *testing.B) {
				b.SetBytes(int64(n))
				for b.Loop() {
					a.Seal(buf[:0], nonce, buf, nil)
				}
			})
			out := make([]byte, 0, n)
			b.Run(fmt.Sprintf("open/%d/%s", n, name), func(b *testing.B) {
				b.SetBytes(int64(n))
				for b.Loop() {
					if _, err := a.Open(out, nonce, sealed, nil); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
