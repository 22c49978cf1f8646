package keeper

import (
	"context"
	"os"
	"os/signal"
	"time"

	"golang.org/x/sys/unix"
)

// envState is the variable that gives a keeper the path of its daemon's state file.
const envState = "WEAVE_KEEPER_STATE"

// delayWriters calls comes when a process opens a file for writing, and delays that process until release is called. It begins once the
// present writers have closed the file. It does nothing on a file system without leases; see fcntl(2).
func delayWriters(path string, comes func()) (release func()) {
	f, err := os.Open(path)
	if err != nil {
		return func() {}
	}
	broken := make(chan os.Signal, 1)
	signal.Notify(broken, unix.SIGIO)
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer f.Close()
		for lease(f) == unix.EAGAIN && ctx.Err() == nil {
			time.Sleep(time.Millisecond)
		}
		select {
		case <-broken:
			comes()
			<-ctx.Done()
		case <-ctx.Done():
		}
	}()
	return cancel
}

func lease(f *os.File) error {
	_, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_RDLCK)
	return err
}
