package textfile

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/sys/unix"
	"golang.org/x/text/encoding/unicode"
)

// Mark is the byte order mark of UTF-8, which some editors put at the beginning of a file.
const Mark = "\ufeff"

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// Decode converts raw to UTF-8 without a byte order mark and with \n as the line ending. If raw is not valid text, the error says how to
// fix it. Decode then still returns the text with the invalid bytes, for callers that skip what they do not understand.
func Decode(raw []byte) (string, error) {
	if order, wide := byteOrder(raw); wide {
		var err error
		if raw, err = unicode.UTF16(order, unicode.UseBOM).NewDecoder().Bytes(raw); err != nil {
			return "", fmt.Errorf("the text is damaged: %w", err)
		}
	}
	text := lineEnds.Replace(strings.TrimPrefix(string(raw), Mark))
	if strings.Contains(text, "\x00") {
		return text, errors.New("this is not UTF-8 text: save it as UTF-8")
	}
	line := 0
	for l := range strings.Lines(text) {
		if line++; !utf8.ValidString(l) {
			return text, fmt.Errorf("line %d is not in UTF-8: save the text as UTF-8", line)
		}
	}
	return text, nil
}

// byteOrder detects UTF-16 by its byte order mark or, without one, by the zero byte that every ASCII character has on the same side.
func byteOrder(raw []byte) (order unicode.Endianness, wide bool) {
	var zeros [2]int
	for i, b := range raw {
		if b == 0 {
			zeros[i%2]++
		}
	}
	switch {
	case bytes.HasPrefix(raw, []byte{0xff, 0xfe}), zeros[0] == 0 && zeros[1] > len(raw)/4:
		return unicode.LittleEndian, true
	case bytes.HasPrefix(raw, []byte{0xfe, 0xff}), zeros[1] == 0 && zeros[0] > len(raw)/4:
		return unicode.BigEndian, true
	}
	return unicode.LittleEndian, false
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

// PEM reads a file of certificates or keys. The text between the blocks need not be UTF-8.
func PEM(path string) ([]byte, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	text, _ := Decode(raw)
	return []byte(text), nil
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
