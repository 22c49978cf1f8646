// Package launch starts, supervises, stops and resets the daemon of a host, and finds its directories.
//
// # Terms
//
//	Dirs         the state directory and the run directory; daemons with different ones are independent
//	Host         the operations on the daemon of one Dirs
//	unit         systemd's weave.service, which runs the daemon wherever systemd manages the host
//	supervisor   elsewhere, a process in its own session that restarts the daemon when it dies
//	front        weave-docker.service, which answers Docker while the daemon is missing or stalled
//	stand-in     a small process that a stopping daemon leaves where there is no front; a reset leaves one too, which outlasts a purge
//	role         what a process of a launch is: supervisor, daemon or stand-in
//	instance     the ID of a launch, which stays the same when the daemon restarts
//	saved launch the options of the last launch, for --resume and the boot; the run directory has it while the disk refuses it
//	mark         a file that makes the saved launch start again at boot
//	home         a user's default state directory, which several machines may share
//
// A launch in the background starts the unit, and hands its Options to the daemon there (handover.go). After a crash, a restart or a boot,
// that daemon reads the saved launch and weave.conf itself.
//
// Without a unit that can run this program, the launch starts the supervisor, which starts the daemon. Both run this program, and get their
// role and Options from the environment.
//
// A signal makes an ephemeral host leave its network, unless the signal may be part of a restart (departure.go).
//
// # Concurrency
//
// Processes exclude each other by POSIX locks (lock.go). A process loses those when it closes any descriptor of a lock file, so a daemon
// must call Dirs.Own before it uses a client. The methods of Host may run concurrently, except ClaimState and RunRole, which set its Dirs.
//
// The daemon's decisions belong in internal/node, and flags in cmd/weave/cli.
package launch
