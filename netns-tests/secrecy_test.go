package netnstests

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// Container traffic never appears on the wire in clear, either with a password, or without one if the kernel path is off. A control capture
// shows that the sniffer would have found it:
//
//	c1 ── host1 ═══ host2 ── c2
//	            ▲            ▲
//	     wire: never   control: always
func TestNothingInClear(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	for what, args := range map[string][]string{"with a password": {"--password", "word"}, "without": {"--no-fastdp"}} {
		t.Run(what, func(t *testing.T) {
			p := newPair(t, lab.Config{}, args...)
			const marker = "MARKER-that-nobody-may-read"
			wire, err := p.Under.Sniff("", marker)
			must(t, err)
			control, err := p.c2.Sniff("ethwe", marker)
			must(t, err)
			u, err := p.c2.EchoUDP("10.2.1.2:7")
			must(t, err)
			defer u.Close()
			s, err := p.c2.EchoTCP("10.2.1.2:7")
			must(t, err)
			defer s.Close()
			text := []byte(strings.Repeat(marker+" ", 30))
			for range 20 {
				must(t, p.c1.AskUDP("10.2.1.2:7", text, soon), p.c1.AskTCP("10.2.1.2:7", text, soon))
			}
			must(t, p.c1.Send("ethwe", "10.2.1.255:9", marker))
			eventually(t, soon, func() error {
				if control.Seen().Marked < 40 {
					return errors.New("the control has not seen the marker")
				}
				return nil
			})
			// Frames cross the wire before they reach the container, so the wire's sniffer has seen them too.
			in, out := control.Stop(), wire.Stop()
			if out.Marked > 0 || out.Frames < 40 || out.Lost > 0 {
				t.Errorf("on the wire: %d frames, %d with the marker, %d not seen; first: %q", out.Frames, out.Marked, out.Lost, out.Sample)
			}
			t.Logf("control: %d of %d frames with the marker; wire: %d of %d", in.Marked, in.Frames, out.Marked, out.Frames)
		})
	}
}

// Keys and passwords on disk are readable only by their owner:
//
//	host1
func TestStateIsPrivate(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	launch(t, h, "--password", "word")
	must(t, privateFiles(h.StateDir))
}

// privateFiles returns an error if a file below dir is accessible to other users. The log is exempt.
func privateFiles(dir string) error {
	return filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		info, err := os.Lstat(path)
		if err != nil {
			return err
		}
		log, _ := filepath.Match("weave.log*", d.Name())
		if info.Mode().Perm()&0o077 != 0 && !log {
			return fmt.Errorf("%s has mode %v", path, info.Mode())
		}
		return nil
	})
}

// All users of a machine can read command lines, so passwords and invitations must not appear in those of the daemon's processes.
func TestSecretsAreOnNoCommandLine(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	launch(t, l.Hosts[0], "--password", "in confidence")
	command := invited(t, l.Hosts[0])
	good(t, l.Hosts[1].Weave(command...))
	secret, _, _ := strings.Cut(command[len(command)-1], "@")
	for _, h := range l.Hosts {
		pids := h.PIDs()
		if len(pids) < 2 {
			t.Errorf("host%d runs %v, want the daemon and what watches it", h.Index, pids)
		}
		for _, pid := range pids {
			line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
			must(t, err)
			if text := string(line); strings.Contains(text, "in confidence") || strings.Contains(text, secret) || !strings.Contains(text, "launch") {
				t.Errorf("everybody reads %q", text)
			}
		}
	}
}

// Hosts that trust only each other's IPv4 addresses send no clear text by IPv6, even if UDP passes only there.
func TestClearTextStaysInTrustedSubnets(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	for _, h := range l.Hosts {
		nft(t, h, "add table inet f; add chain inet f in { type filter hook input priority 0; }; "+
			"add rule inet f in meta nfproto ipv4 udp dport 6783 drop; add rule inet f in meta nfproto ipv6 tcp dport 6783 drop")
		launch(t, h, l.Hosts[0].IP, "--password", "word", "--trusted-subnets", "10.99.0.0/24")
	}
	waitMesh(t, l.Hosts...)
	p := joinPair(t, l)
	for _, h := range l.Hosts {
		shows(t, h, settle, "established unencrypted ")
	}
	if seen := p.sniffMarked(t); seen.Marked > 0 || seen.Frames < 40 {
		t.Errorf("%d of %d frames on the wire with the marker", seen.Marked, seen.Frames)
	}
}

// sniffMarked exchanges 40 datagrams with a marker between the containers, and returns what the underlay has carried meanwhile.
func (p pair) sniffMarked(t *testing.T) lab.Sniffed {
	t.Helper()
	const marker = "MARKER-for-the-trusting"
	wire, err := p.Under.Sniff("", marker)
	must(t, err)
	u, err := p.c2.EchoUDP("10.2.1.2:7")
	must(t, err)
	defer u.Close()
	for range 20 {
		must(t, p.c1.AskUDP("10.2.1.2:7", []byte(marker), soon))
	}
	return wire.Stop()
}

// Data goes in clear only between hosts that trust each other's subnet, both of them:
//
//	c1 ── host1 ═══ host2 ── c2     host2 trusts host1; host1 trusts host2 or not
func TestTrustedSubnets(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	for _, c := range []struct {
		trusts, word string
		clear        bool
	}{{"10.99.0.0/24,192.0.2.0/24", "unencrypted", true}, {"192.0.2.0/24", "encrypted", false}} {
		t.Run(c.word, func(t *testing.T) {
			l := newLab(t, lab.Config{Hosts: 2})
			h := l.Hosts
			launch(t, h[0], "--no-fastdp", "--password", "word", "--trusted-subnets", c.trusts)
			launch(t, h[1], h[0].IP, "--no-fastdp", "--password", "word", "--trusted-subnets", "10.99.0.0/24")
			for _, x := range h { // IPv4 only, as the trusted subnets are IPv4
				must(t, x.Sysctl("net/ipv6/conf/all/disable_ipv6", "1"))
			}
			waitMesh(t, h...)
			p := joinPair(t, l)
			shows(t, h[0], settle, "established "+c.word+" ", fmt.Sprintf("encrypted=%v", !c.clear))
			if seen := p.sniffMarked(t); (seen.Marked > 0) != c.clear {
				t.Errorf("%d of %d frames on the wire with the marker", seen.Marked, seen.Frames)
			}
			matches(t, h[1], nil, `TrustedSubnets: 10\.99\.0\.0/24\n`)
		})
	}
	l := newLab(t, lab.Config{Hosts: 1})
	refused(t, l.Hosts[0], 1, "invalid --trusted-subnets", "launch", "--trusted-subnets", "10.0.0.0/8,nonsense")
	refused(t, l.Hosts[0], 1, "invalid --advertise-address", "launch", "--advertise-address", "0.0.0.0")
}

// Two hosts use a cipher that both accept, regardless of their preferences:
//
//	c1 ── host1 ═══ host2 ── c2
func TestCiphers(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	for name, c := range map[string]struct{ first, second, used string }{
		"one end wants ChaCha20": {"auto", "chacha20", "chacha20-poly1305"},
		"either way of AES":      {"aes-gcm", "aes-gcm-std", "aes-256-gcm"},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t, lab.Config{Hosts: 2})
			refused(t, l.Hosts[0], 1, "should be auto, aes-gcm, aes-gcm-std, chacha20", "launch", "--cipher", "rot13")
			launch(t, l.Hosts[0], "--no-fastdp", "--cipher", c.first)
			launch(t, l.Hosts[1], "--no-fastdp", "--cipher", c.second, l.Hosts[0].IP)
			waitMesh(t, l.Hosts...)
			pings(t, joinPair(t, l).c1, "10.2.1.2", soon)
			for i, h := range l.Hosts {
				eventually(t, soon, func() error {
					got := h.Weave("report", "-f", "{{range .Router.Connections}}{{with .Path}}{{.Cipher}}{{end}}{{end}}").Stdout
					if strings.TrimSpace(got) != c.used {
						return fmt.Errorf("host%d uses %q, want %s", i+1, got, c.used)
					}
					return nil
				})
			}
			matches(t, l.Hosts[1], nil, `(?m)^ +Cipher: `+c.second+`$`)
		})
	}
}
