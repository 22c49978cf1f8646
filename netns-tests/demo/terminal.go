package main

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// openTerminal opens a pseudo-terminal. What is written to tty can be read from screen.
func openTerminal() (screen, tty *os.File, err error) {
	const flags = os.O_RDWR | unix.O_NOCTTY | unix.O_CLOEXEC
	screen, err = os.OpenFile("/dev/ptmx", flags, 0)
	if err != nil {
		return nil, nil, err
	}
	if err := unix.IoctlSetPointerInt(int(screen.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		screen.Close()
		return nil, nil, fmt.Errorf("unlock the terminal: %w", err)
	}
	fd, _, errno := unix.Syscall(unix.SYS_IOCTL, screen.Fd(), unix.TIOCGPTPEER, uintptr(flags))
	if errno != 0 {
		screen.Close()
		return nil, nil, fmt.Errorf("open the terminal: %w", errno)
	}
	return screen, os.NewFile(fd, "tty"), nil
}
