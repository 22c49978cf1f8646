package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// writerTimeout is how long a named pipe may be without a writer. A script may start the writer together with weave.
const writerTimeout = 2 * time.Second

// inputDevices lists the devices that Open accepts. Others may never end, and opening one may have an effect.
var inputDevices = []string{os.DevNull, "/dev/tty", "/dev/stdin"}

// Open opens a file or a pipe that a user has named. It refuses a directory, a device, and a pipe without a writer. These refusals are no
// [fs.PathError].
func Open(path string) (io.ReadCloser, error) {
	info, err := os.Stat(path)
	switch {
	case err != nil: // os.Open reports it
	case info.IsDir():
		return nil, fmt.Errorf("%s is a directory: name a file", path)
	case info.Mode()&fs.ModeDevice != 0 && !isInputDevice(info):
		return nil, fmt.Errorf("%s is a device: name a file", path)
	case info.Mode()&fs.ModeNamedPipe != 0:
		return openPipe(path)
	}
	return os.Open(path)
}

func isInputDevice(info fs.FileInfo) bool {
	return slices.ContainsFunc(inputDevices, func(path string) bool {
		device, err := os.Stat(path)
		return err == nil && os.SameFile(info, device)
	})
}

// openPipe opens a pipe that has a writer, or gets one in time. The writer may then take as long as it needs.
func openPipe(path string) (io.ReadCloser, error) {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0) // a blocking open would wait for a writer for ever
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	f := os.NewFile(uintptr(fd), path)
	if awaitWriter(fd) {
		return f, nil
	}
	first := make([]byte, 1)
	n, err := unix.Read(fd, first) // fails with EAGAIN if the writer is only silent
	if n == 0 && err == nil {
		f.Close()
		return nil, fmt.Errorf("%s is a pipe that nothing writes to: name a file, or start the writer first", path)
	}
	return struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(first[:max(n, 0)]), f), f}, nil
}

// awaitWriter reports whether a writer writes to a pipe, or closes it, within writerTimeout.
func awaitWriter(fd int) bool {
	left := unix.NsecToTimespec(int64(writerTimeout))
	for {
		n, err := unix.Ppoll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, &left, nil) // updates left
		if !errors.Is(err, unix.EINTR) {
			return n > 0
		}
	}
}

// Read returns the contents of what Open opens. It fails if there are more than limit bytes.
func Read(path string, limit int64) ([]byte, error) {
	in, err := Open(path)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	return ReadAll(in, path, limit)
}

// ErrTooLarge is wrapped by the error for input beyond a limit.
var ErrTooLarge = errors.New("is it the right file?")

// ReadAll is like Read, for input that is open already. Errors call it name.
func ReadAll(in io.Reader, name string, limit int64) ([]byte, error) {
	raw, err := io.ReadAll(io.LimitReader(in, limit+1))
	if int64(len(raw)) > limit {
		return nil, fmt.Errorf("%s has more than %d bytes: %w", name, limit, ErrTooLarge)
	}
	return raw, err
}
