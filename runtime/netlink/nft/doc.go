// Package nft writes and reads nftables tables. It is the only code in weave that changes rules.
//
// A rule is a sequence of Expr values, which are the expressions of github.com/google/nftables. A Batch collects changes to one table, and
// Commit applies them in one transaction. Batch encodes the messages itself, because the library asks the kernel to acknowledge and echo
// every rule. With thousands of rules those replies overflow the socket.
//
// A Batch or a Conn belongs to one goroutine. Which rules weave needs is decided elsewhere.
package nft
