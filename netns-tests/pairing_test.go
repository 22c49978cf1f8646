package netnstests

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

// A beginner is an operator with weave's defaults, and a home that others may share.
type beginner struct {
	operator
	home string
}

// asBeginners runs a test with root on each of some hosts, and again with a user. Each has a home of its own.
func asBeginners(t *testing.T, hosts int, test func(*testing.T, []beginner)) {
	t.Parallel()
	for name, of := range map[string]func(*testing.T, *lab.Host) operator{"root": rootOf, "user": userOf} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var all []beginner
			for _, h := range newLab(t, lab.Config{Hosts: hosts}).Hosts {
				o := of(t, h)
				all = append(all, beginner{o, o.dir})
			}
			test(t, all)
		})
	}
}

func (b beginner) with(line string) string {
	return "unset WEAVE_OPEN; export HOME=" + b.home + "; " + line
}

// types runs commands that must succeed, and returns what they have printed on both streams.
func (b beginner) types(line string) string {
	b.t.Helper()
	return b.does(b.with("set -e; exec 2>&1; "+line)) + "\n"
}

// quietly runs commands that must print no warning.
func (b beginner) quietly(line string) {
	b.t.Helper()
	if out := b.types(line); strings.Contains(out, "WARNING") {
		b.t.Errorf("%s printed\n%s", line, out)
	}
}

// knows waits until the host's network has n hosts.
func (b beginner) knows(n int) {
	b.t.Helper()
	b.until(fmt.Sprintf(`test "$(weave report -f '{{len .Router.Peers}} {{.Router.Encryption}}')" = '%d true'`, n))
}

// exposes exposes the host, and returns its address.
func (b beginner) exposes() string {
	b.t.Helper()
	return b.does("weave expose")
}

// reaches waits until a program on the host reaches an address in the network.
func (b beginner) reaches(address string) {
	b.t.Helper()
	b.until("weave run -- ping -c1 -W1 " + address)
}

var admitLine = regexp.MustCompile(`(?m)^  (weave admit (?:host|network)-\w+-[a-z2-7]{26})\n`)

// asks runs commands that must print one command for another host, and returns that.
func (b beginner) asks(line string) string {
	b.t.Helper()
	out := b.types(line)
	found := admitLine.FindAllStringSubmatch(out, -1)
	if len(found) != 1 || !strings.Contains(out, "another user's") {
		b.t.Fatalf("%s printed\n%s\nwant one command, and that another user's daemon is not joined", line, out)
	}
	return found[0][1]
}

// Hosts that have a password or a home in common connect at once. An empty host takes the other's policy, whichever of them dials.
func TestConnectAtOnce(t *testing.T) {
	area.In(t, area.Hosts)
	needs(t, "ping")
	asBeginners(t, 4, func(t *testing.T, b []beginner) {
		b[1].home = b[0].home
		b[2].home = b[0].home
		b[1].quietly("weave launch")
		b[0].quietly("weave launch; echo 'default allow # ours' | weave policy set -")
		first := b[0].exposes()
		b[0].quietly("weave connect " + b[1].host.IP)
		b[1].knows(2)
		b[2].quietly("weave launch")
		b[1].quietly("weave connect " + b[2].host.IP)
		b[2].reaches(first)
		for _, one := range b[:3] {
			one.knows(3)
			one.until("weave policy show | grep ours && test $(weave password list --json | grep -c '\"ID\"') = 1")
		}
		if now := b[0].exposes(); now != first {
			t.Errorf("host1 had the address %s, and has %s", first, now)
		}
		b[0].prints("ls -A "+b[0].home+" | grep -c pairing || true", "0")

		b[0].quietly("weave password add chosen")
		b[3].quietly("weave launch --password chosen; weave connect " + b[0].host.IP)
		b[3].knows(4)
	})
}

// Without anything in common, connect prints one command for the other host. No stranger gets in meanwhile, and two networks stay apart.
func TestConnectPrintsOneCommand(t *testing.T) {
	area.In(t, area.Hosts)
	needs(t, "ping")
	asBeginners(t, 5, func(t *testing.T, b []beginner) {
		stranger := b[3]
		keepsOut := func(peers int) {
			t.Helper()
			stranger.asks("weave connect " + b[1].host.IP)
			stranger.knows(1)
			b[1].knows(peers)
		}
		b[1].quietly("weave launch")
		if out := stranger.types("weave launch --open " + b[1].host.IP + "; weave status; weave stop"); !strings.Contains(out, "has a password and this host has none") ||
			!strings.Contains(out, "Encryption: disabled") {
			t.Errorf("an open stranger is told\n%s", out)
		}
		stranger.types("weave launch")
		keepsOut(1)

		b[0].quietly("weave launch")
		command := b[0].asks("weave connect " + b[1].host.IP)
		if again := b[0].asks("weave connect " + b[1].host.IP); again != command {
			t.Errorf("the command was %q, and is %q", command, again)
		}
		if r := b[1].try(command[:len(command)-1]); r.RC != 1 || !strings.Contains(r.Stderr, "not a whole secret") {
			t.Errorf("a command that is cut short: %v", r)
		}
		b[2].quietly("weave launch")
		elsewhere := b[2].start(command)
		b[1].quietly(command)
		b[0].knows(2)
		b[0].reaches(b[1].exposes())
		keepsOut(2)

		b[2].quietly(b[0].asks("weave connect " + b[2].host.IP))
		b[2].knows(3)

		for _, option := range []string{"", "--open"} {
			b[1].types("weave stop; weave launch " + option + " " + b[0].host.IP)
			keepsOut(3)
		}

		b[4].home = stranger.home
		b[4].quietly("weave launch " + stranger.host.IP)
		stranger.knows(2)
		if r := b[1].try(stranger.asks("weave connect " + b[1].host.IP)); r.RC != 1 || !strings.Contains(r.Stderr, "'weave leave'") {
			t.Errorf("two networks: %v", r)
		}
		if r := elsewhere.wait(); r.RC != 1 || !strings.Contains(r.Stderr, "no host has used this secret") {
			t.Errorf("the command on the wrong host: %v", r)
		}
		b[2].types("weave stop")
		b[2].home = stranger.home
		b[2].types("weave launch --resume")
		if out := b[4].types("weave connect " + b[2].host.IP); !strings.Contains(out, "'weave leave'") || admitLine.MatchString(out) {
			t.Errorf("two networks of one user:\n%s", out)
		}
		stranger.knows(2)
		b[0].knows(3)
	})
}

// A host of an open network whose peers are gone gets a password without them: at its launch if they have left, and otherwise when it connects.
func TestLastHostOfOpenNetwork(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	for _, end := range []string{"leave", "stop"} {
		t.Run(end, func(t *testing.T) {
			t.Parallel()
			h := newLab(t, lab.Config{Hosts: 3}).Hosts
			launch(t, h[0])
			launch(t, h[1], h[0].IP)
			waitMesh(t, h[:2]...)
			good(t, h[1].Weave(end))
			last := beginner{rootOf(t, h[0]), t.TempDir()}
			last.types("weave stop; weave launch")
			launchRefused(t, h[2], h[0].IP+" has a password and this host has none", h[0].IP)
			if end == "leave" {
				last.knows(1)
			}
			beginner{rootOf(t, h[2]), last.home}.types("weave reset; weave launch")
			last.quietly("weave connect " + h[2].IP)
			last.knows(2)
		})
	}
}

// Hosts with one home that are launched at once, each with all others as its targets, form one network.
func TestPairingAllAtOnce(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	hosts := newLab(t, lab.Config{Hosts: 6}).Hosts
	home := t.TempDir()
	var all []beginner
	line := "weave launch"
	for _, h := range hosts {
		all = append(all, beginner{rootOf(t, h), home})
		line += " " + h.IP
	}
	var launches []*job
	for _, b := range all {
		launches = append(launches, b.start(b.with(line)))
	}
	for _, j := range launches {
		good(t, j.wait())
	}
	for _, b := range all {
		b.knows(len(all))
		b.until(fmt.Sprintf("test $(weave status connections | grep -c established) = %d", len(all)-1))
	}
}

// On a terminal, connect and launch have the other host admit this one through the user's ssh.
func TestConnectBySSH(t *testing.T) {
	area.In(t, area.Long)
	needs(t, "sshd", "ssh-keygen", "script", "ping", "setpriv", "unshare")
	if lab.Ordinary() {
		skip.Because(t, "sshd needs root")
	}
	asBeginners(t, 3, func(t *testing.T, b []beginner) {
		onTerminal := func(one beginner, line string, want ...string) string {
			t.Helper()
			j := one.start(one.with("script -qec '" + line + "' /dev/null"))
			out := ""
			for text, err := "", error(nil); err == nil; out += text { // its input stays open, as a user's does
				text, err = j.stdout.ReadString('\n')
			}
			good(t, j.wait())
			for _, text := range want {
				if !strings.Contains(out, text) {
					t.Errorf("%s printed\n%s\nwant %q", line, out, text)
				}
			}
			return strings.ReplaceAll(out, "\r", "")
		}
		target := b[1].host.IP
		b[1].servesSSH(b[0], b[2])
		b[0].quietly("weave launch")
		onTerminal(b[0], "weave connect "+target, "cannot be reached", "Not connected to "+target)
		b[1].quietly("weave launch")
		if out := onTerminal(b[0], "weave connect "+target, "Trying your ssh to "+target, "Connected to "+target); strings.Contains(out, "WARNING") {
			t.Error(out)
		}
		b[0].reaches(b[1].exposes())

		// host1 has no sshd.
		if out := onTerminal(b[2], "weave launch "+b[0].host.IP, "Trying your ssh", b[0].host.IP+": ssh: "); !admitLine.MatchString(out) {
			t.Errorf("no command follows the failure of ssh:\n%s", out)
		}
		onTerminal(b[2], "weave stop; weave launch "+target, "Trying your ssh", "is connected to")
		b[2].knows(3)
	})
}

// servesSSH starts sshd, which runs the commands of some clients as this beginner. The lab's users have no accounts, so each client's ssh
// is root of a user namespace, and logs in as root.
func (b beginner) servesSSH(clients ...beginner) {
	t := b.t
	t.Helper()
	sshd, err := exec.LookPath("sshd")
	must(t, err, os.MkdirAll("/run/sshd", 0o755))
	server := rootOf(t, b.host)
	server.does("ssh-keygen -q -N '' -t ed25519 -f host")
	hostKey := server.does("cat host.pub")
	var keys string
	for _, c := range clients {
		keys += c.does("unshare -Ur ssh-keygen -q -N '' -t ed25519 -f key && cat key.pub") + "\n"
		c.write("known", b.host.IP+" "+hostKey)
		c.write("ssh", fmt.Sprintf("#!/bin/sh\nexec unshare -Ur /usr/bin/ssh -F none -i %s/key -o UserKnownHostsFile=%[1]s/known \"$@\"\n", c.dir))
	}
	login := "env PATH=" + b.dir + ":/usr/bin:/bin WEAVE_STATE_DIR=" + b.host.StateDir + " WEAVE_RUN_DIR=" + b.host.RunDir
	if u := b.user; u != nil {
		login = fmt.Sprintf("setpriv --reuid %d --regid %[1]d --clear-groups %s %s", u.UID, login, strings.Join(u.Env(), " "))
	}
	server.write("keys", keys)
	server.write("config", fmt.Sprintf("HostKey %s\nAuthorizedKeysFile %s\nStrictModes no\nPidFile none\nForceCommand %s sh -c \"$SSH_ORIGINAL_COMMAND\"\n",
		filepath.Join(server.dir, "host"), filepath.Join(server.dir, "keys"), login))
	server.start("exec " + sshd + " -D -e -f config")
	server.until("ss -ltn | grep :22")
}
