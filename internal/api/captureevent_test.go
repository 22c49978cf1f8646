package api

import (
	"bytes"
	"errors"
	"io"
	"reflect"
	"testing"
	"time"
)

const goldenCapture = "j\x00\x00\x00\x10{\"Started\":true}" +
	"p\x00\x00\x00\x17" + "\x00\x00\x00\x02" + "\x00\x00\x00\x00\x00\x00\x01\x02" + "\x00\x00\x00\x3c" + "\x01" + "\x00\x01c" + "abc"

func TestCaptureEventsAreGolden(t *testing.T) {
	events := []CaptureEvent{
		{Started: true},
		{Packet: &CapturedPacket{Interface: 2, Time: time.Unix(0, 0x102), Data: []byte("abc"), Length: 60, Outbound: true, Comment: "c"}},
	}
	var b bytes.Buffer
	if err := WriteCaptureEvents(&b, events...); err != nil || b.String() != goldenCapture {
		t.Fatalf("wrote %q, %v", &b, err)
	}
	for _, want := range events {
		if got, err := ReadCaptureEvent(&b); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("read %+v, %v; want %+v", got, err, want)
		}
	}
	if _, err := ReadCaptureEvent(&b); !errors.Is(err, io.EOF) {
		t.Errorf("at the end: %v", err)
	}
	if _, err := ReadCaptureEvent(bytes.NewBufferString(goldenCapture[:eventHeader])); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("after a header: %v", err)
	}
}

func FuzzReadCaptureEvent(f *testing.F) {
	f.Add([]byte(goldenCapture))
	f.Fuzz(func(t *testing.T, data []byte) {
		for r := bytes.NewReader(data); ; {
			e, err := ReadCaptureEvent(r)
			if err != nil {
				return
			}
			if p := e.Packet; p != nil && len(p.Data) > min(p.Length, MaxSnaplen) {
				t.Fatalf("%d bytes of a frame of %d", len(p.Data), p.Length)
			}
		}
	})
}
