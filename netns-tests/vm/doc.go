// Command vm runs tests in a guest with its own kernel, for features that the machine's kernel may lack: IPsec and WireGuard.
//
// The guest is User Mode Linux, a Linux kernel that runs as an ordinary process. It needs no virtualisation and boots within two seconds.
// It sees the machine's files read-only under a writable overlay in memory, so all of the machine's programs are available. Each package is
// built as a static test binary and runs as root in its own guest. Results are reported as by `make test`. A progress line is printed after
// each test and every 30 seconds. A guest that is silent or runs for too long is killed.
//
// The tests themselves are in netns-tests/vm/guest.
package main
