// Package store keeps the daemon's state in one file, a bbolt database.
//
// Keys are strings with a prefix for each package that uses them ("peer/", "attach/"). Values are opaque bytes. A Save is one change.
//
// Disks can be full, read-only, slow or broken, but forwarding frames needs no disk. So there are two ways to make a change:
//
//   - Update (also Put and Delete) is durable or fails, and a failed change never takes effect. Use it for anything that is promised to a
//     user or peer: an address, a part of the ring, a policy.
//   - Keep takes effect at once and reaches the disk when possible. Use it for state that can be learned again, and to delete records of
//     things that no longer exist.
//
// A successful Update also makes every earlier Keep durable. Fault reports what is wrong with the disk.
//
// A Store is safe for concurrent use, and performs one write at a time. Callers must not change the same key concurrently. Only one
// process can open the file: a second Open fails after a short wait.
//
// Open refuses an empty file like any other damaged one, and leaves it unchanged. Once the store is open, the values in memory are the
// authority. A file that cannot be changed in place is written anew from them, and appears complete or not at all:
//
//   - A damaged, replaced or removed file, when a write, Check or Close finds it.
//   - A file of format 1, whose values package upgrade converts. A copy with the suffix ".format1" is made first, and replaces the copy of
//     an earlier conversion. While the disk is full or read-only, the file stays as it is and every Update that changes something fails.
//
// Backup also encodes the values in memory. Restore stages a backup, which replaces the file at the next Open. ReadBackup, Peek and
// Snapshot return values in the current format, and write nothing.
package store
