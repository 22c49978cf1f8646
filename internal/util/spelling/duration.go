package spelling

import (
	"fmt"
	"math"
	"regexp"
	"time"
)

// durationSyntax splits a time into weeks, days and the rest.
var durationSyntax = regexp.MustCompile(`^(?:([0-9.]+)w)?(?:([0-9.]+)d)?([0-9.].*)?$`)

// ParseDuration parses a time that a user wrote. The syntax is that of time.ParseDuration, which weeks and days may precede, as in "2w" or
// "1d12h". A day has 24 hours. A time with weeks or days has no sign.
func ParseDuration(text string) (time.Duration, error) {
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	invalid := fmt.Errorf("invalid time %q, should be like 30s, 2h or 7d", text)
	m := durationSyntax.FindStringSubmatch(text)
	if m == nil || text == "" {
		return 0, invalid
	}
	var total time.Duration
	for i, unit := range []struct {
		suffix string
		factor time.Duration
	}{{"h", 7 * 24}, {"h", 24}, {"", 1}} {
		if m[i+1] == "" {
			continue
		}
		d, err := time.ParseDuration(m[i+1] + unit.suffix)
		if err != nil || d > (math.MaxInt64-total)/unit.factor {
			return 0, invalid
		}
		total += d * unit.factor
	}
	return total, nil
}
