package top

import "testing"

func TestOverlongSequenceHoweverSplit(t *testing.T) {
	const input = "\x1b[000000000000002m"
	whole := model(t, Options{}, sample())
	whole.Type(input)
	split := model(t, Options{}, sample())
	split.Type(input[:2])
	for _, r := range input[2:] {
		split.Type(string(r))
	}
	if state(whole) != state(split) {
		t.Errorf("at once: %s\nby bytes: %s", state(whole), state(split))
	}
}
