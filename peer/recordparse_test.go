package peer

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
)

// parseChecked parses some bytes. It checks that an error is ErrBadRecord, and that an accepted record keeps the limits and survives
// marshalling.
func parseChecked(t *testing.T, raw []byte) error {
	t.Helper()
	got, err := parseRecord(raw)
	if err != nil {
		if !errors.Is(err, ErrBadRecord) {
			t.Fatalf("%x: %v", raw, err)
		}
		return err
	}
	if got.Name.IsZero() || len(got.Addresses) > maxAddresses || got.Links.Len() > maxLinks || len(got.Secrets) > MaxSecrets {
		t.Fatalf("%x: accepted %+v", raw, got)
	}
	again, err := parseRecord(marshalled(t, got))
	if err != nil {
		t.Fatalf("%x: marshalled again: %v", raw, err)
	}
	wantRecord(t, again, got)
	return nil
}

func wantRecord(t *testing.T, got, want Record) {
	t.Helper()
	if !got.Links.Equal(want.Links) {
		t.Fatalf("links %+v, want %+v", slices.Collect(got.Links.All()), slices.Collect(want.Links.All()))
	}
	got.Links = want.Links
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %+v, want %+v", got, want)
	}
}

// linkedRecord is a record with n links.
func linkedRecord(n int) Record {
	r := goldenRecord()
	r.Secrets, r.MTU, r.TunnelKey = []SecretID{1, 1 << 60}, 1410, TunnelKey{7}
	var links []Link
	for i := range n {
		links = append(links, Link{
			Peer: Name{2, 0, 0, 0, 1, byte(i)}, Outbound: i%2 == 0, Established: i%3 == 0, RTT: time.Duration(i) * time.Millisecond,
			Address: fmt.Sprintf("192.0.2.%d:6783", i), Observed: "198.51.100.1:9", Stream: i%5 == 0, Trusted: i%7 == 0,
		})
	}
	r.Links = MakeLinks(links...)
	return r
}

func marshalled(t testing.TB, r Record) []byte {
	t.Helper()
	raw, err := proto.Marshal(r.wire())
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

func TestParseRecordKeepsFields(t *testing.T) {
	want := linkedRecord(8)
	want.Tenure = Tenure{Settled: 3, Started: 4, Rival: 5}
	want.Ephemeral = time.Minute
	got, err := parseRecord(marshalled(t, want))
	if err != nil {
		t.Fatal(err)
	}
	wantRecord(t, got, want)
}

// Each case appends fields to a valid record that has no lists.
func TestParseRecordLimits(t *testing.T) {
	const (
		address = "\x32\x01a"
		link    = "\x3a\x08\x0a\x06\x02\x00\x00\x00\x00\x07"
		secret  = "\x51\x01\x02\x03\x04\x05\x06\x07\x08"
	)
	bare := linkedRecord(0)
	bare.Addresses = nil
	bare.Secrets = nil
	for name, c := range map[string]struct {
		tail string
		ok   bool
	}{
		"most addresses":           {strings.Repeat(address, maxAddresses), true},
		"too many addresses":       {strings.Repeat(address, maxAddresses+1), false},
		"most links":               {strings.Repeat(link, maxLinks), true},
		"too many links":           {strings.Repeat(link, maxLinks+1), false},
		"most passwords":           {strings.Repeat(secret, MaxSecrets), true},
		"too many passwords":       {strings.Repeat(secret, MaxSecrets+1), false},
		"a partial password":       {"\x52\x07\x01\x02\x03\x04\x05\x06\x07", false},
		"the highest port":         {"\x48\xff\xff\x03", true},
		"a higher port":            {"\x48\x80\x80\x04", false},
		"a nickname without UTF-8": {"\x12\x02\xff\xfe", false},
		"an address without UTF-8": {"\x32\x02\xff\xfe", false},
		"a link without a peer":    {"\x3a\x00", false},
		"a newline in a link":      {"\x3a\x0b\x0a\x06\x02\x00\x00\x00\x00\x07\x2a\x01\n", false},
		"a short tunnel key":       {"\x62\x01\x00", true},
		"a field of another type":  {"\x08\x01", true},
	} {
		if err := parseChecked(t, append(marshalled(t, bare), c.tail...)); (err == nil) != c.ok {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A valid record is truncated at each byte, and has each byte changed.
func TestParseDamagedRecord(t *testing.T) {
	good := marshalled(t, linkedRecord(5))
	for i := range good {
		_ = parseChecked(t, good[:i])
		for _, b := range []byte{0, 1, 0x7f, 0x80, 0xff, good[i] ^ 1, good[i] ^ 2} {
			bad := slices.Clone(good)
			bad[i] = b
			_ = parseChecked(t, bad)
		}
	}
}

func FuzzParseRecord(f *testing.F) {
	f.Add(marshalled(f, linkedRecord(3)))
	f.Fuzz(func(t *testing.T, raw []byte) {
		_ = parseChecked(t, raw[:min(len(raw), maxRecordBytes)])
	})
}
