// Package resolvconf parses resolv.conf(5).
//
// It follows glibc. A line is a keyword and its values, separated by white space, and a comment must begin its line. A name server is an IP
// address, with a zone but never with a port. The last search or domain line with a value replaces the earlier ones. Invalid lines are skipped,
// so parsing cannot fail.
//
// Unlike glibc, it accepts indented lines and CRLF, and it returns any number of servers. Callers decode the text first, and apply their
// own limits.
//
// The package is a core. Its functions are safe for concurrent use.
package resolvconf
