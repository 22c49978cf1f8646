// Package failure keeps the warnings that still hold, so that the status can show them.
//
// A failure is named by its text, its attributes and those of its logger. It lasts from a Note or a Try with an error until the next one
// without. Both log its beginning and its end. A Board collects the failures of all loggers that derive from its own, so whatever has a
// logger can report. With any other logger, they only log each error.
//
// Everything in it is safe for concurrent use.
package failure
