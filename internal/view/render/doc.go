// Package render turns the replies of package api into text. The command line prints it, and the daemon serves it on the routes that
// answer with text.
//
// Scripts parse most of this text: labels, order and padding stay as they are, and new lines go at the end. A list gains a header, and a
// line fields, only in [api.FormTable], which is for a terminal. Names and other values come from containers and other hosts, so a caller
// passes the result through [Visible] before it reaches a terminal.
//
// All functions are pure.
package render
