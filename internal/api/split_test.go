package api

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestCaptureEventsByBytes(t *testing.T) {
	r := iotest.OneByteReader(strings.NewReader(goldenCapture))
	if e, err := ReadCaptureEvent(r); err != nil || !e.Started {
		t.Fatalf("first: %+v, %v", e, err)
	}
	if e, err := ReadCaptureEvent(r); err != nil || e.Packet == nil || string(e.Packet.Data) != "abc" {
		t.Fatalf("second: %+v, %v", e, err)
	}
	if _, err := ReadCaptureEvent(r); err != io.EOF {
		t.Errorf("at the end: %v", err)
	}
}
