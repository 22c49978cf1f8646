package top

import (
	"strings"
	"unicode/utf8"
)

// A key is a typed character, or one of the negative constants.
type key rune

const (
	keyUnknown key = -1 - iota
	keyUp
	keyDown
	keyLeft
	keyRight
	keyPageUp
	keyPageDown
	keyHome
	keyEnd
	keyBackTab

	ctrlB        key = 0x02
	ctrlC        key = 0x03
	ctrlD        key = 0x04
	ctrlF        key = 0x06
	ctrlH        key = 0x08
	ctrlL        key = 0x0c
	ctrlU        key = 0x15
	ctrlZ        key = 0x1a
	keyEscape    key = 0x1b
	ctrlQuit     key = 0x1c // Ctrl-\
	keyBackspace key = 0x7f
)

// sequences holds what follows ESC [ or ESC O on xterm, rxvt, screen and Linux's console.
var sequences = map[string]key{
	"A": keyUp, "B": keyDown, "C": keyRight, "D": keyLeft, "Z": keyBackTab, "5~": keyPageUp, "6~": keyPageDown,
	"H": keyHome, "1~": keyHome, "7~": keyHome, "F": keyEnd, "4~": keyEnd, "8~": keyEnd,
	"M": '\r', "P": '?', "11~": '?', "21~": 'q', // the keypad's Enter; F1 and F10, as in htop
}

const maxSequence = 16 // bytes

// nextKey returns the first key of a terminal's input and its length. The length is 0 if the key is incomplete. ESC is the Escape key
// unless a sequence follows, so the caller must not split the input after an ESC that may begin one.
func nextKey(input string) (k key, length int) {
	if strings.HasPrefix(input, "\x1b[") || strings.HasPrefix(input, "\x1bO") {
		input = input[:min(len(input), maxSequence)]
		end := 2 + strings.IndexFunc(input[2:], func(r rune) bool { return r < ' ' || r > '?' }) // the first byte that is no parameter
		switch {
		case end < 2 && len(input) < maxSequence:
			return keyUnknown, 0
		case end < 2:
			return keyUnknown, len(input)
		case input[end] < '@' || input[end] > '~': // a broken sequence must not swallow Ctrl-C
			return keyUnknown, end
		}
		if k, known := sequences[input[2:end+1]]; known {
			return k, end + 1
		}
		return keyUnknown, end + 1
	}
	if !utf8.FullRuneInString(input) {
		return keyUnknown, 0
	}
	r, length := utf8.DecodeRuneInString(input)
	return key(r), length
}
