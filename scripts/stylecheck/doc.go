// Stylecheck reports statements that pack several actions into one.
//
// Usage:
//
//	go run ./scripts/stylecheck COMMIT
//
// It checks the Go files below the current directory that are new since COMMIT, including tests and untracked files.
// It leaves out generated files, and files that git finds renamed or copied from COMMIT: at least half of their text
// is the same. It prints a line for each fault. The exit code is 1 after a fault, and 2 if the check itself failed.
//
// The header of an if or a switch may declare variables, or assign results and test their err or ok:
//
//	if v, ok := m[k]; ok {
//	if n, err = f(); err != nil {
//
// Any other action there is a fault:
//
//	if names = append(names, n); n == name {
//	if n++; n > limit {
//	if flush(); done {
//
// An assignment of several values, such as a, b = x, y or a, b := x, y, is a fault unless it needs to be parallel.
// It needs to be in a for clause, and where a later part reads what an earlier part assigns, as in a swap.
package main
