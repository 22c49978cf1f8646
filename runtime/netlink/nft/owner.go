package nft

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	mnl "github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// CommitAs applies a small batch to an owned table. owner is the file from CommitOwned, possibly in another process.
func CommitAs(owner *os.File, b *Batch) error {
	if b.err != nil {
		return fmt.Errorf("encode the nftables table %s: %w", b.Table.Name, b.err)
	}
	var request []byte
	for _, m := range framed(b.messages) {
		m.Header.Length = uint32(unix.NLMSG_HDRLEN + len(m.Data)) // attributes are padded already
		m.Header.Flags &^= mnl.Acknowledge
		bytes, err := m.MarshalBinary()
		if err != nil {
			return fmt.Errorf("encode the nftables table %s: %w", b.Table.Name, err)
		}
		request = append(request, bytes...)
	}
	raw, err := owner.SyscallConn()
	if err == nil {
		failed := raw.Control(func(fd uintptr) { err = exchange(int(fd), request) })
		err = errors.Join(failed, err)
	}
	if err != nil {
		return fmt.Errorf("change the nftables table %s: %w", b.Table.Name, err)
	}
	return nil
}

// exchange sends a transaction and returns its first error. The kernel has queued all errors when the write returns.
func exchange(fd int, request []byte) (first error) {
	if _, err := unix.Write(fd, request); err != nil {
		return err
	}
	for reply := make([]byte, unix.NLMSG_HDRLEN+4); ; {
		if _, _, err := unix.Recvfrom(fd, reply, unix.MSG_DONTWAIT); err != nil {
			return first
		}
		if code := int32(binary.NativeEndian.Uint32(reply[unix.NLMSG_HDRLEN:])); first == nil && code < 0 {
			first = unix.Errno(-code)
		}
	}
}
