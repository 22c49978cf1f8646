package docker

import "testing"

func TestSignalNumber(t *testing.T) {
	for text, want := range map[string]int{"15": 15, "SIGQUIT": 3, "term": 15, "SIGRTMIN+3": 37, "RTMIN": 34, "SIGRTMAX-1": 63, "": 0, "LOUD": 0} {
		if got := signalNumber(text); got != want {
			t.Errorf("%q: %d, want %d", text, got, want)
		}
	}
}
