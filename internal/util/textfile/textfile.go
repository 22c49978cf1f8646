package textfile

import (
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/sys/unix"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// Decode returns raw as UTF-8 without a byte order mark, and with \n as the line ending. raw must be UTF-8, or UTF-16 with a mark. Otherwise
// the error names the cause and the remedy.
func Decode(raw []byte) (string, error) {
	text := Lenient(raw)
	if strings.Contains(text, "\x00") {
		return "", errors.New("this is not UTF-8 text: it has NUL bytes, like a binary file or UTF-16 without a byte order mark; save the text as UTF-8")
	}
	number := 0
	for line := range strings.Lines(text) {
		number++
		if !utf8.ValidString(line) {
			return "", fmt.Errorf("line %d is not in UTF-8: save the text as UTF-8", number)
		}
	}
	return text, nil
}

// Lenient is like Decode, but keeps invalid bytes. It is for formats whose other readers skip what they do not understand, such as
// resolv.conf(5) and hosts(5): a comment in another encoding must not spoil the other lines.
func Lenient(raw []byte) string {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), raw) // these transformers accept all input
	return lineEnds.Replace(string(text))
}

// KeyPair is like tls.LoadX509KeyPair, but accepts the encodings of Decode.
func KeyPair(cert, key string) (tls.Certificate, error) {
	c, err := PEM(cert)
	if err != nil {
		return tls.Certificate{}, err
	}
	k, err := PEM(key)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(c, k)
}

const maxPEM = 16 << 20 // bytes

// PEM reads a file of certificates or keys. The text between the blocks need not be UTF-8.
func PEM(path string) ([]byte, error) {
	raw, err := Read(path, maxPEM)
	if err != nil {
		return nil, err
	}
	return []byte(Lenient(raw)), nil
}

// Rewrite changes the contents of f from was to text. It writes in place, because a container that has the file mounted would keep the old
// one after a rename. It reserves the space first, so that a full disk cannot leave the file empty or truncated.
func Rewrite(f *os.File, was, text string) error {
	err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, int64(max(len(text), 1)))
	if err != nil && !errors.Is(err, unix.EOPNOTSUPP) && !errors.Is(err, unix.ENOSYS) {
		return &os.PathError{Op: "reserve room", Path: f.Name(), Err: err}
	}
	rest := strings.Repeat("\n", max(0, len(was)-len(text))) // padding, so that no reader sees half a line of the old text
	if _, err := f.WriteAt([]byte(text+rest), 0); err != nil {
		_, again := f.WriteAt([]byte(was), 0)
		return errors.Join(err, again, f.Truncate(int64(len(was))))
	}
	return f.Truncate(int64(len(text)))
}

// Overwrite opens the file at path and calls Rewrite.
func Overwrite(path, was, text string) error {
	// The file's creator chose its location, so do not follow a symbolic link there.
	f, err := os.OpenFile(path, os.O_WRONLY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	return errors.Join(Rewrite(f, was, text), f.Close())
}
