package spelling

import (
	"testing"
	"time"
)

func TestParseDuration(t *testing.T) {
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{
		"0": 0, "0d": 0, "40ms": 40 * time.Millisecond, "-1h": -time.Hour, "7d": 7 * day, "1d12h": 36 * time.Hour, "0.5d": 12 * time.Hour,
		"2w1d1s": 15*day + time.Second,
	} {
		if got, err := ParseDuration(text); err != nil || got != want {
			t.Errorf("%q: %v, %v, want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "7", "d", "-1d", "1d-1h", "12h1d", "1d12", "7 d", "106752d"} {
		if got, err := ParseDuration(text); err == nil {
			t.Errorf("%q: %v, %v, want an error", text, got, err)
		}
	}
}

// ParseDuration extends time.ParseDuration, and reads what it returns.
func FuzzParseDuration(f *testing.F) {
	for _, text := range []string{"1w1d12h", "-1.5h", "15250w2000h"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		d, err := ParseDuration(text)
		if plain, refused := time.ParseDuration(text); refused == nil && (err != nil || d != plain) || refused != nil && d < 0 {
			t.Fatalf("%q: %v, %v; package time has %v, %v", text, d, err, plain, refused)
		}
		if again, err := ParseDuration(d.String()); err != nil || again != d {
			t.Fatalf("%q: %v becomes %v, %v", text, d, again, err)
		}
	})
}
