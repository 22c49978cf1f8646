// Package textfile reads text files as editors save them: in UTF-8, or in UTF-16 with a byte order mark, and with any line endings. It
// refuses a path that leads to no data, or to endless data. It also rewrites files in place.
//
// Its functions are safe for concurrent use. The package does not interpret text, and is not for files of weave or of the kernel.
package textfile
