// Package console holds how a command talks to its user: the output streams, and the exit codes.
//
// Results go to standard output, and remarks and warnings to standard error. Text may contain names that other hosts chose, so control
// characters are escaped wherever a person reads it. A Streams value is as safe for concurrent use as its writers.
package console
