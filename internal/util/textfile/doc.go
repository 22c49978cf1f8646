// Package textfile reads text files as editors save them: in UTF-8 with or without a byte order mark, or in UTF-16, and with any line
// endings. It also rewrites files in place.
//
// Its functions are safe for concurrent use. The package does not interpret text, and is not for machine-written formats such as JSON and
// /proc.
package textfile
