package keeper

import (
	"context"
	"os"
	"os/signal"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// envState is the variable that gives a keeper the path of its daemon's state file.
const envState = "WEAVE_KEEPER_STATE"

// delayWriters calls comes when a process opens a file for writing, and delays that process until release is called. It begins once the
// present writers have closed the file. It does nothing unless takesLeases holds.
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

// remote lists the file systems that need their server's consent to a lease. They refuse one as if the file had a writer.
var remote = []uint32{unix.NFS_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC}

// takesLeases reports whether a file takes a lease once it has no writer; see fcntl(2).
func takesLeases(path string) bool {
	var fs unix.Statfs_t
	if unix.Statfs(path, &fs) != nil || slices.Contains(remote, uint32(fs.Type)) {
		return false
	}
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	err = lease(f)
	return err == nil || err == unix.EAGAIN
}

func lease(f *os.File) error {
	_, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_RDLCK)
	return err
}
