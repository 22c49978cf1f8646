package trace

import (
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A busy kernel holds up the caller, not the reply. Here the callback takes that time, while the rest of the reply is queued.
func TestQueryReadsLateReply(t *testing.T) {
	t.Parallel()
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	socket := os.NewFile(uintptr(fds[0]), "socket")
	defer socket.Close()
	kernel := os.NewFile(uintptr(fds[1]), "kernel")
	defer kernel.Close()
	for _, kind := range []uint16{unix.RTM_NEWLINK, unix.NLMSG_DONE} {
		message := make([]byte, unix.SizeofNlMsghdr)
		native.PutUint32(message, unix.SizeofNlMsghdr)
		native.PutUint16(message[4:], kind)
		if _, err := kernel.Write(message); err != nil {
			t.Fatal(err)
		}
	}
	replies := 0
	err = query(socket, unix.RTM_GETLINK, unix.NLM_F_DUMP, nil, 0, func([]byte, attributes) {
		replies++
		time.Sleep(queryTimeout + 10*time.Millisecond)
	})
	if err != nil || replies != 1 {
		t.Errorf("got %d replies and the error %v, want 1 and none", replies, err)
	}
}
