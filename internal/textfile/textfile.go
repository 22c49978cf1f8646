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

// Decode returns a text in UTF-8 without a byte order mark, each line of which ends in \n. With an error, which says what to do
// about it, the text has the bytes that are not UTF-8 as they are: readers that skip what they do not understand can go on.
func Decode(raw []byte) (string, error) {
	if order, wide := byteOrder(raw); wide {
		var err error
		if raw, err = unicode.UTF16(order, unicode.UseBOM).NewDecoder().Bytes(raw); err != nil {
			return "", fmt.Errorf("the text is damaged: %w", err)
		}
	}
	text := lineEnds.Replace(strings.TrimPrefix(string(raw), Mark))
	if strings.Contains(text, "\x00") {
		return text, errors.New("this is no text, or not in UTF-8: save it as UTF-8")
	}
	line := 0
	for l := range strings.Lines(text) {
		if line++; !utf8.ValidString(l) {
			return text, fmt.Errorf("line %d is not in UTF-8: save the text as UTF-8", line)
		}
	}
	return text, nil
}

// byteOrder tells UTF-16 by its mark or, without one, by the zero bytes that each plain character has on the same side.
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

// KeyPair is tls.LoadX509KeyPair.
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

// PEM reads a file of certificates or keys. What stands between them need not be UTF-8.
func PEM(path string) ([]byte, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	text, _ := Decode(raw)
	return []byte(text), nil
}

// Rewrite changes the text of a file from was to text. The file stays the same one, as a container may have it mounted, which would keep
// the old one after a rename. It is never empty, nor cut: room for the new text is reserved before the old one is written over.
func Rewrite(f *os.File, was, text string) error {
	err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, int64(max(len(text), 1)))
	if err != nil && !errors.Is(err, unix.EOPNOTSUPP) && !errors.Is(err, unix.ENOSYS) {
		return &os.PathError{Op: "reserve room", Path: f.Name(), Err: err}
	}
	rest := strings.Repeat("\n", max(0, len(was)-len(text))) // nobody reads half a line of the old text meanwhile
	if _, err := f.WriteAt([]byte(text+rest), 0); err != nil {
		_, again := f.WriteAt([]byte(was), 0)
		return errors.Join(err, again, f.Truncate(int64(len(was))))
	}
	return f.Truncate(int64(len(text)))
}

// Overwrite is Rewrite for a path.
func Overwrite(path, was, text string) error {
	// Whoever made the file chose where it is; a link there is not followed.
	f, err := os.OpenFile(path, os.O_WRONLY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	return errors.Join(Rewrite(f, was, text), f.Close())
}
