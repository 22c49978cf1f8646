// Package consoletest gives tests a terminal. Each call opens a new one, so tests may run in parallel.
package consoletest
