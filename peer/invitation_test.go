package peer

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"
)

func TestInvitationText(t *testing.T) {
	made, err := NewInvitation(bytes.NewReader(make([]byte, 16)), []string{"192.0.2.1", "2001:db8::1", "[2001:db8::2]:7000"})
	if err != nil {
		t.Fatal(err)
	}
	text := strings.Repeat("a", 26) + "@192.0.2.1,2001:db8::1,[2001:db8::2]:7000"
	if made.String() != text {
		t.Fatalf("got %s, want %s", made, text)
	}
	for _, same := range []string{text, " " + text + "\r\n", strings.Repeat("A", 26) + text[26:]} {
		if got, err := ParseInvitation(same); err != nil || got.String() != text || got.PSK() != made.PSK() {
			t.Errorf("%q became %v, %v", same, got, err)
		}
	}
	for _, bad := range []string{"", "@", text[1:], text[:26], text[:27], text + ",", text + ",a b", strings.Replace(text, "a", "1", 1), "--join"} {
		if _, err := ParseInvitation(bad); !errors.Is(err, ErrInvitation) {
			t.Errorf("%q: %v", bad, err)
		}
	}
}

// While a network gets its first password, two peers always find a common secret, whichever of them already has it.
func TestSecretsWhileTheFirstComes(t *testing.T) {
	first := SecretOf("first")
	stages := [][]Secret{nil, {first, NoPassword}, {first}}
	for i, ours := range stages {
		for j, theirs := range stages {
			a, okA := CommonSecret(ours, IDsOf(theirs))
			b, okB := CommonSecret(theirs, IDsOf(ours))
			want := max(i, j)-min(i, j) < 2
			if okA != want || okB != want || want && a != b || inCommon(IDsOf(ours), IDsOf(theirs)) != want {
				t.Errorf("stages %d and %d: %v, %v", i, j, okA, okB)
			}
		}
	}
	if kept, err := UnmarshalSecrets(MarshalSecrets(stages[1])); err != nil || !slices.Equal(kept, stages[1]) {
		t.Errorf("restored %v, %v", kept, err)
	}
}
