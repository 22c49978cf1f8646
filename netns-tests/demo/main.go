package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"weave.example/weave/netns-tests/lab"
)

func main() {
	name := filepath.Base(os.Args[0])
	program, ok := programs[name]
	if !ok {
		os.Exit(lab.Main(run))
	}
	if err := program(os.Args[1:]); err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", name, err)
		os.Exit(1)
	}
}

// cannotRun begins the message about a missing prerequisite.
const cannotRun = "The demo cannot run here:"

func run() int {
	if err := possible(); err != nil {
		fmt.Fprintln(os.Stderr, cannotRun, err)
		return 1
	}
	// If the lab has no PID namespace, the daemons would outlive a demo that a signal kills.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	err := play(ctx)
	if ctx.Err() != nil {
		return 1
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "\nThe demo failed: %v\n", err)
		return 1
	}
	fmt.Println("\n# All checks passed, and the hosts are gone. For your own hosts, read docs/get-started.md.")
	return 0
}

// possible checks what the demo needs of the kernel. Its error says what is missing and how to get it.
func possible() error {
	if err := lab.Available(); err != nil {
		return err
	}
	f, err := os.OpenFile("/dev/net/tun", os.O_RDWR, 0)
	switch {
	case err == nil:
		return f.Close()
	case errors.Is(err, syscall.EACCES):
		return errors.New("weave needs /dev/net/tun, which this user may not open.\n" +
			"Run the demo as root, or ask root to open the device to users, as most distributions do: chmod 666 /dev/net/tun")
	}
	return fmt.Errorf("%w.\nRun 'sudo modprobe tun', or start this container with --device /dev/net/tun", err)
}
