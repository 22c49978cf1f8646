package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"time"

	"golang.org/x/sys/unix"
)

// options holds the command-line flags.
type options struct {
	kernel  string
	count   bool
	memory  string
	timeout time.Duration
	silence time.Duration
}

func main() {
	if os.Getpid() == 1 && os.Args[0] == "/init" {
		fmt.Println("vm:", bootRamdisk())
		return // and the kernel panics, which ends the guest
	}
	o := options{}
	flag.StringVar(&o.kernel, "kernel", "", "the path of a User Mode Linux, or the directory of a Debian kernel for QEMU, which is ten times slower")
	flag.BoolVar(&o.count, "count", false, "give a Debian kernel one processor, and a clock that counts an instruction as a nanosecond")
	flag.StringVar(&o.memory, "mem", "2G", "memory of the guest")
	flag.DurationVar(&o.timeout, "timeout", time.Hour, "how long the guest may take")
	flag.DurationVar(&o.silence, "silence", 6*time.Minute, "how long the guest may write nothing; tests wait four minutes for new keys")
	flag.Parse()
	ending := []os.Signal{os.Interrupt, unix.SIGTERM, unix.SIGPIPE}
	if !signal.Ignored(unix.SIGHUP) { // as it is under nohup
		ending = append(ending, unix.SIGHUP)
	}
	ctx, stop := signal.NotifyContext(context.Background(), ending...)
	defer stop()
	if err := run(ctx, o, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "vm:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, o options, args []string) error {
	if o.kernel == "" || len(args) == 0 {
		return errors.New(`usage: vm -kernel "$(scripts/kernel.sh)" COMMAND`)
	}
	dir, err := os.Getwd()
	if err != nil {
		return err
	}
	command := "cd " + quote(dir) + " &&"
	for _, arg := range args {
		command += " " + quote(arg)
	}
	share, err := os.MkdirTemp("", "weave-vm-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(share)
	return boot(ctx, o, share, command)
}
