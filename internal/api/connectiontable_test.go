package api

import (
	"strings"
	"testing"
	"unicode/utf8"
)

func TestConnectionTable(t *testing.T) {
	r := busyReport()
	r.Router.Connections[0].Path = &Path{
		Name: "7a:42:00:00:00:02", NickName: "host2", Kind: "direct", Address: "10.48.12.102:6783", RTT: 0.4123, MTU: 1376, Shield: "ipsec",
	}
	r.Router.Connections = append(r.Router.Connections, Connection{
		Address: "[fd00:1234:5678:9abc:def0:1234:5678:9abc]:40422", State: StateEstablished, Info: ConnectionInfo(false, false, "sleeve", "x(y)"),
		Attrs: map[string]any{"name": "sleeve"},
		Path: &Path{
			Name: "5e:11:00:00:00:03", NickName: strings.Repeat("long-", 50), Shield: "wireguard", Kind: "relayed", Via: "7a:42:00:00:00:02(host2)", RTT: 1234.5, Loss: 12, MTU: 1372,
			Reason: "no answer by UDP at 3 addresses, " + strings.Repeat("and so on ", 20),
		},
	})
	r.Router.Paths = []Path{{Name: "0a:30:00:00:00:04", NickName: "host1", Kind: "tcp", RTT: 12, MTU: 1418, Cipher: "aes-256-gcm"}} // a duplicate nickname
	r.Router.Peers = append(r.Router.Peers, Peer{Name: "0a:30:00:00:00:04", NickName: "host1"})
	text := connectionTable(r)
	golden(t, "connection-table.txt", text)
	for line := range strings.Lines(text) {
		if utf8.RuneCountInString(line) > tableWidth+1 {
			t.Errorf("too long: %q", line)
		}
	}
	if text := connectionTable(quietReport()); text != "" {
		t.Errorf("of a lonely peer: %q", text)
	}
}
