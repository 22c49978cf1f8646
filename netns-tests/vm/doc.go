// Command vm runs a command as root in a guest with its own kernel, for features that the machine's kernel may lack, such as IPsec.
//
//	go run ./netns-tests/vm -kernel "$(scripts/kernel.sh)" ip xfrm state
//
// The guest is User Mode Linux, a Linux kernel that runs as an ordinary process. It needs no virtualisation and boots within two seconds.
// With -kernel "$(scripts/debian-kernel.sh stable)" it is Debian's kernel in QEMU, which loads modules as a server does. With -count, that
// guest's clock follows its instructions, so the machine's load changes no measurement and causes no timeout.
//
// The guest sees the machine's files read-only under a writable overlay in memory, and the command starts in the current directory. A guest
// that is silent or runs for too long is killed.
package main
