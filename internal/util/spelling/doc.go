// Package spelling reads words as people type them, and finds what is wrong with them: a slip of the keys, or a character that a word
// processor or a web page has put in the place of an ASCII one.
//
// It also parses times, and makes untrusted text printable. It knows no other format, so every parser may use it.
// Its functions are safe for concurrent use.
package spelling
