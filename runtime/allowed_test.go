package runtime

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestAllowedBy(t *testing.T) {
	for text, want := range map[string]string{
		"":            "[]",
		"10.47.0.100": "[10.47.0.100/32]",
		" fd00::5, 192.168.7.0/24\t10.47.0.100,,fd00::5": "[10.47.0.100/32 192.168.7.0/24 fd00::5/128]",
		"0.0.0.0/0 ::/0 fe80::1":                         "[0.0.0.0/0 ::/0 fe80::1/128]",
		"10.47.0.100/12":                                 "write 10.47.0.100 for the address, or 10.32.0.0/12 for the whole subnet",
		"true":                                           `"true" is no address or subnet; write a list such as`,
		"10.47.0.100-110":                                "is no address or subnet",
		"fe80::1%eth0":                                   "is no address or subnet",
		"224.0.0.18":                                     "receiving multicast needs no label",
		"169.254.64.1":                                   "no container can send from",
		"::ffff:10.47.0.100":                             "no container can send from",
		strings.Repeat("10.0.0.1,", 33):                  "33 entries",
	} {
		list, err := AllowedBy(map[string]string{LabelAllow: text})
		if got := fmt.Sprint(list, err); !strings.Contains(got, want) || err != nil && list != nil {
			t.Errorf("%q gives %s, want %s", text, got, want)
		}
	}
}

func TestMisspeltAllowLabel(t *testing.T) {
	for _, key := range []string{"weave.allow-address", "weave.allow_addresses", "weave-allow-addresses"} {
		why := IgnoredSettings(Container{Labels: map[string]string{key: "10.47.0.100"}}, false)
		if len(why) != 1 || !strings.Contains(why[0], LabelAllow) {
			t.Errorf("%s: got %q, want a hint at %s", key, why, LabelAllow)
		}
	}
}

// What AllowedBy accepts, it reads again from its own result.
func FuzzAllowedBy(f *testing.F) {
	f.Add("10.47.0.100,fd00::/64 0.0.0.0/0")
	f.Fuzz(func(t *testing.T, text string) {
		list, _ := AllowedBy(map[string]string{LabelAllow: text})
		again, err := AllowedBy(map[string]string{LabelAllow: strings.Trim(fmt.Sprint(list), "[]")})
		if err != nil || !slices.Equal(list, again) {
			t.Errorf("%q gives %v, and that gives %v, %v", text, list, again, err)
		}
	})
}
