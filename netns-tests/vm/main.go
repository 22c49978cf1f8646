package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"time"

	"golang.org/x/sys/unix"
)

// options holds the command-line flags.
type options struct {
	kernel  string
	cache   string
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
	flag.StringVar(&o.kernel, "kernel", "", "the path of a User Mode Linux, or debian for Debian's kernel in QEMU, which is ten times slower")
	flag.StringVar(&o.cache, "cache", "bin/vm", "where a kernel of Debian's is kept")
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

func build(ctx context.Context, args ...string) error {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0") // static, so independent of the guest's libraries
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("go %v: %w", args, err)
	}
	return nil
}
