package lab

import "strings"

// Complaints returns the log lines that report a data race, a panic, a fatal error or a refused Join.
//
// Deprecated: Pass the result of [Host.Log] to [Crashes].
func (h *Host) Complaints() []string {
	var lines []string
	for line := range strings.Lines(h.Log()) {
		lines = append(lines, Crashes(strings.TrimSpace(line))...)
	}
	return lines
}
