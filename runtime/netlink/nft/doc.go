// Package nft writes and reads nftables tables. It is the only code in weave that changes rules.
//
// A rule is a sequence of Expr values, which are the expressions of github.com/google/nftables. A Batch collects changes to one table, and
// Commit applies them in one transaction. Batch encodes the messages itself, because the library asks the kernel to acknowledge and echo
// every rule. With thousands of rules those replies overflow the socket.
//
// Administrators save the output of "nft list ruleset" and load it again, all or nothing. What they load is a copy. Every table must
// therefore print as text that nft reads: no name is a keyword, and each part of a key has the type that its set declares. A rule that
// nft cannot express is Unsaved, and the copy must be safe without it. A copy may be stale, so weave replaces what is not Original.
//
// A Batch or a Conn belongs to one goroutine. Which rules weave needs is decided elsewhere.
package nft
