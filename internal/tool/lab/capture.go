package lab

import (
	"bufio"
	"encoding/binary"
	"os"
	"path/filepath"
	"time"

	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/tun"
)

// captures writes a file for each node, with the frames that it sent and those that reached it. The format is pcap with timestamps in
// nanoseconds; see pcap-savefile(5).
type captures struct {
	files []*bufio.Writer // by port; nil without a directory
	dirty []*bufio.Writer
}

func openCaptures(dir string, nodes []*node) (*captures, error) {
	c := &captures{}
	if dir == "" {
		return c, nil
	}
	if err := os.MkdirAll(dir, 0o777); err != nil {
		return nil, err
	}
	const magic, version, ethernet = 0xa1b23c4d, 2 | 4<<16, 1
	for _, n := range nodes {
		f, err := os.OpenFile(filepath.Join(dir, n.Name+".pcap"), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
		if err == nil {
			err = fileutil.Restrict(f) // traffic is private
		}
		if err != nil {
			return nil, err
		}
		w := bufio.NewWriterSize(f, 64<<10)
		writeWords(w, magic, version, 0, 0, tun.MaxPacket, ethernet)
		if err := w.Flush(); err != nil {
			return nil, err
		}
		c.files = append(c.files, w)
	}
	return c, nil
}

// writeWords writes little-endian numbers. Flush reports errors.
func writeWords(w *bufio.Writer, words ...uint32) {
	b := w.AvailableBuffer()
	for _, word := range words {
		b = binary.LittleEndian.AppendUint32(b, word)
	}
	_, _ = w.Write(b)
}

func (c *captures) add(port int, frame []byte) {
	if port >= len(c.files) {
		return
	}
	w, now := c.files[port], time.Now()
	if w.Buffered() == 0 {
		c.dirty = append(c.dirty, w)
	}
	writeWords(w, uint32(now.Unix()), uint32(now.Nanosecond()), uint32(len(frame)), uint32(len(frame)))
	_, _ = w.Write(frame) // flush reports errors
}

// flush writes all frames out, so that the files are complete whenever the lab ends. A full disk ends the captures, but not the lab.
func (c *captures) flush() {
	for _, w := range c.dirty {
		if err := w.Flush(); err != nil && c.files != nil {
			warn("the captures end here: %v", err)
			c.files = nil
		}
	}
	c.dirty = c.dirty[:0]
}
