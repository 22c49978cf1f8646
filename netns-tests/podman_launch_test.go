package netnstests

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// The tests in this file work with any Podman. They use the network weave from 4.5 on, and a label before.

// forThisPodman adapts a page's command as the pages tell users of a Podman before 4.5.
func forThisPodman(t *testing.T, command string) string {
	t.Helper()
	if !strings.Contains(command, "--network weave ") || hasDrivers(t) {
		return command
	}
	return strings.Replace(command, "--network weave ", "--label weave=true ", 1)
}

// pageInvitation replaces the invitation that a page shows by the one that `weave invite` printed.
type pageInvitation struct{ printed string }

var joinOption = regexp.MustCompile(`join \w+@\S+`)

func (p *pageInvitation) adapt(c typed) typed {
	if c.command == "weave invite" {
		c.prints = ""
	}
	c.command = joinOption.ReplaceAllLiteralString(c.command, p.printed)
	return c
}

func (p *pageInvitation) note(r lab.Result) {
	if option := joinOption.FindString(r.Stdout); option != "" {
		p.printed = option
	}
}

// A podmanShell runs command lines on a machine, as root or as its ordinary user.
type podmanShell struct {
	*lab.Machine
	user bool
	bin  string // the directory of the weave command
	dir  string // the working directory; "" for the usual one
}

// inForeground starts a command line that runs a daemon in the foreground. The lab searches its output for crashes.
func (s podmanShell) inForeground(t *testing.T, line string) {
	t.Helper()
	good(t, s.Run("install", "-m", "666", "/dev/null", s.bin+"/weave.log"))
	s.Host.Lab().Watch(s.bin)
	good(t, s.sh(line+" >>$BIN/weave.log 2>&1 &"))
}

// newPodmanShell installs a copy of weave outside /run, which rootless Podman hides from its network drivers.
func newPodmanShell(t *testing.T, m *lab.Machine, user bool) podmanShell {
	t.Helper()
	bin, err := os.MkdirTemp("/var/tmp", "weave-bin-")
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(bin) })
	must(t, os.Chmod(bin, 0o755))
	good(t, m.Run("install", weaveCommand(t, m)[0], bin+"/weave"))
	return podmanShell{Machine: m, user: user, bin: bin}
}

// podmanShells returns shells on n machines with weave and the pages' images. Neither weave nor Podman's service runs.
func podmanShells(t *testing.T, n int, user bool) (all []podmanShell) {
	t.Helper()
	needs(t, "podman", "runc", "busybox", "newuidmap", "slirp4netns", "curl")
	for _, m := range machines(t, n) {
		s := newPodmanShell(t, m, user)
		s.importImages(t)
		all = append(all, s)
	}
	return all
}

func (s podmanShell) importImages(t *testing.T) {
	t.Helper()
	image, err := lab.Image()
	must(t, err)
	writeOn(t, s.Machine, "/run/image.tar", string(image))
	good(t, s.sh(`podman import -q --change 'CMD ["sh","-c","echo hello >/index.html; exec httpd -f -h /"]' /run/image.tar nginx && podman tag nginx busybox`))
}

// sh runs a line. $CONFIG is the directory of Podman's configuration, and $BIN that of weave.
func (s podmanShell) sh(line string) lab.Result {
	line = "BIN=" + s.bin + "; PATH=$BIN:$PATH\n" + line
	if s.dir != "" {
		line = "cd " + s.dir + "; " + line
	}
	if s.user {
		return s.AsUser("sh", "-c", "CONFIG=~/.config/containers\n"+line)
	}
	return s.Run("sh", "-c", "CONFIG=/etc/containers\n"+line)
}

// traces returns weave's files in Podman's configuration with their checksums, and weave's networks.
func (s podmanShell) traces(t *testing.T) string {
	t.Helper()
	return good(t, s.sh(`find $CONFIG -type f -name '*weave*' ! -path '*/networks/*' | sort | xargs -r cksum; podman network ls -q | sed -n /weave/p`))
}

// launches runs a launch that must succeed, print only its ID on standard output, and end with the line last.
func (s podmanShell) launches(t *testing.T, line, last string) lab.Result {
	t.Helper()
	r := s.sh(line)
	lines := strings.Split(strings.TrimSpace(r.Stderr), "\n")
	if r.RC != 0 || r.Held || !instanceID.MatchString(r.Stdout) || !strings.Contains(lines[len(lines)-1], last) {
		t.Fatalf("want a daemon and %q in the last line: %v", last, r)
	}
	return r
}

// followTop runs the commands at the top of a page. Only requests for a page are repeated, because names take a moment to reach other hosts.
func followTop(t *testing.T, page string, count int, shells []podmanShell) {
	t.Helper()
	for _, s := range shells {
		byDefault(s.Host)
	}
	var invitation pageInvitation
	for _, c := range commandsOf(t, page)[:count] {
		invitation.note(follow(t, page, invitation.adapt(c), shells))
	}
}

// admitCommand is what connect prints for the other host, unless that has the same home, as the machines' root has.
var admitCommand = regexp.MustCompile(`weave admit \S+`)

// follow runs one command of a page, and any that it prints for the other host. It returns the result, except for a launch or a request.
func follow(t *testing.T, page string, c typed, shells []podmanShell) (r lab.Result) {
	t.Helper()
	s, line := shells[c.host], forThisPodman(t, addressed(c.command))
	switch {
	case strings.HasPrefix(line, "weave launch"):
		if r := s.launches(t, line, forThisPodman(t, "Containers join with: podman run --network weave ...")); complaints(r) != "" {
			t.Errorf("%s:%d: %v", page, c.line, r)
		}
	case strings.Contains(line, "wget") || strings.Contains(line, "curl"):
		prints(t, "^hello$", func(...string) lab.Result { return s.sh(line) })
	default:
		r = s.sh(line)
		if admit := admitCommand.FindString(r.Stderr); admit != "" && r.RC == 0 {
			r = shells[1-c.host].sh(admit)
		}
		good(t, r)
	}
	return r
}

// launch, connect and expose are all that root's or a user's Podman needs on two hosts, and reset takes it back.
func TestPodmanLaunch(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	for _, who := range []string{"root", "user"} {
		t.Run(who, func(t *testing.T) {
			shells := podmanShells(t, 2, who == "user")
			one, two := shells[0], shells[1]
			followTop(t, "../docs/podman.md", 7, shells)

			r := two.sh("weave expose")
			address := good(t, r)
			good(t, one.sh(forThisPodman(t, "podman run --rm --network weave --cap-add NET_RAW busybox ping -c1 -W5 "+address)))
			if !two.user {
				good(t, two.sh("busybox ping -c1 -W5 "+address))
			}
			if strings.Contains(r.Stderr, "answers in the network's containers, but not on this host") != two.user {
				t.Errorf("only a user's expose says from where the address answers: %v", r)
			}
			if two.user && !strings.Contains(r.Stderr, "--publish 127.0.0.1:8080:NAME:80") {
				t.Errorf("the hint for this host's programs should name its loopback: %v", r)
			}

			good(t, two.sh("weave stop"))
			if out := good(t, two.sh("podman run --rm --network none busybox ip -o link")); strings.Contains(out, "\n") {
				t.Errorf("a container that asks for nothing has\n%s", out)
			}
			good(t, two.sh("weave reset --force"))
			if left := two.traces(t); left != "" {
				t.Errorf("reset left\n%s", left)
			}
			r = one.sh("weave reset")
			if r.RC != 0 || strings.Contains(r.Stderr, "podman network rm -f weave && weave reset") != hasDrivers(t) {
				t.Errorf("reset says how to remove a network that has containers: %v", r)
			}
			good(t, one.sh("podman exec web true && podman rm -f -t 0 web && weave reset"))
			if left := one.traces(t); left != "" {
				t.Errorf("reset left\n%s", left)
			}
		})
	}
}

// The commands in docs/rootless.md work, and so does --resume after a logout.
func TestPodmanLaunchInvited(t *testing.T) {
	area.In(t, area.Readme)
	t.Parallel()
	const page = "../docs/rootless.md"
	shells := podmanShells(t, 2, true)
	followTop(t, page, 7, shells)
	joins := forThisPodman(t, "podman run --network weave ...")
	for _, s := range shells { // host1 never had a peer to dial
		good(t, s.sh("weave stop && rm -r $XDG_RUNTIME_DIR/weave"))
		r := s.launches(t, "weave launch --token obsolete", joins)
		if first, _, _ := strings.Cut(r.Stderr, "\n"); !strings.Contains(first, "'weave launch --resume'") || !strings.Contains(r.Stderr, "--token") {
			t.Errorf("want the offer of --resume before all other warnings: %v", r)
		}
		for _, line := range []string{codeBlock(t, page, "sh"), "weave launch --egress host1"} {
			good(t, s.sh("weave stop"))
			if r := s.launches(t, line, joins); strings.Contains(r.Stderr, "--resume") || strings.Contains(r.Stderr, "password") {
				t.Errorf("want no offer of --resume and no warning of the password: %v", r)
			}
		}
	}
	asks := forThisPodman(t, "podman run --rm --network weave busybox wget -qO- web")
	prints(t, "^hello$", func(...string) lab.Result { return shells[1].sh(asks) })
}

// launch changes nothing in Podman that it was not asked to change, or that others have set up. It warns and starts the daemon.
func TestPodmanLaunchKeepsOthersSetup(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	const launch, unset = "weave launch --runtime=podman", "WARNING: Podman is not set up for this weave: "
	s := podmanShells(t, 1, true)[0]
	joins := forThisPodman(t, "podman run --network weave ...")
	for _, c := range []struct{ name, before, launch, last, after string }{
		{"auto", "", "weave launch", "no password", ""},
		{"none", "", "weave launch --runtime=none", "no password", ""},
		{"docker", "", "weave launch --runtime=docker", "eval $(weave env)", ""},
		{"by hand", "weave setup-podman --all", launch, joins, "weave setup-podman --remove"},
		{"by hand elsewhere", "weave setup-podman --hooks-dir hooks", launch, joins, "weave setup-podman --remove --hooks-dir hooks"},
		{"another daemon's", "WEAVE_STATE_DIR=~/other weave setup-podman", launch, unset + "its files in", "weave setup-podman --remove"},
		{"own hooks", `printf '[engine]\nhooks_dir = ["/"]\n' >$CONFIG/containers.conf`, launch, "sets hooks_dir", "rm $CONFIG/containers.conf"},
		{"own file", "", "CONTAINERS_CONF=/dev/null " + launch, unset + "CONTAINERS_CONF", ""},
		{"unwritable", "mkdir -p $CONFIG/netavark; chmod 555 $CONFIG/netavark", launch, "permission denied. Make ", "chmod 755 $CONFIG/netavark"},
		{"no Podman", "", "PATH=$BIN " + launch, unset + "there is no podman command", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			good(t, s.sh(c.before))
			defer func() { good(t, s.sh("weave reset --force\n"+c.after)) }()
			want := s.traces(t)
			s.launches(t, c.launch, c.last)
			if got := strings.TrimSuffix(s.traces(t), "\nweave"); got != want { // a set-up by hand gets the network
				t.Errorf("launch made\n%s\nof\n%s", got, want)
			}
			good(t, s.sh("weave reset"))
			if got := s.traces(t); got != want {
				t.Errorf("reset made\n%s\nof\n%s", got, want)
			}
		})
	}
	t.Run("taken over", func(t *testing.T) {
		s.launches(t, launch, joins)
		good(t, s.sh("weave setup-podman --all && weave reset && grep -e --all $CONFIG/oci/hooks.d/weave.json && weave setup-podman --remove"))
	})
	if !hasDrivers(t) {
		return
	}
	t.Run("another network of that name", func(t *testing.T) {
		good(t, s.sh("podman network create weave"))
		if r := s.launches(t, launch, "--label weave=true"); !strings.Contains(r.Stderr, "has the driver bridge") {
			t.Error(r)
		}
		good(t, s.sh("weave reset && podman network rm weave"))
	})
	t.Run("another range", func(t *testing.T) {
		s.launches(t, launch+" >/dev/null && weave stop && "+launch+" --ipalloc-range 10.128.0.0/16", joins)
		good(t, s.sh("podman network inspect weave | grep 10.128.0.0/16"))
		good(t, s.sh("weave setup-podman --remove"))
		if left := s.traces(t); left != "" {
			t.Errorf("setup-podman --remove left\n%s", left)
		}
	})
}

// The hook of root's launch, here in the foreground, disturbs neither other users' containers nor root's once weave is uninstalled.
func TestPodmanLaunchHarmsNobody(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	root := podmanShells(t, 1, false)[0]
	user := podmanShell{Machine: root.Machine, user: true, bin: root.bin}
	user.importImages(t)
	root.inForeground(t, "umask 077; weave launch --foreground --runtime=podman")
	eventually(t, settle, func() error {
		if log := root.Run("cat", root.bin+"/weave.log").Stdout; !strings.Contains(log, "\nContainers join with: podman") {
			return fmt.Errorf("launch says\n%s", log)
		}
		return nil
	})
	good(t, root.sh("podman run --rm --network none --label weave=true busybox ip link show ethwe"))
	good(t, user.sh("podman run --rm --network none busybox true"))
	good(t, root.sh("weave stop && rm $BIN/weave && podman run --rm --network none busybox true"))
}

// With Docker, launch ends with the line for Docker.
func TestDockerLaunchSaysHowToJoin(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "dockerd", "docker")
	s := newPodmanShell(t, machines(t, 1)[0], false)
	must(t, s.StartDocker())
	s.launches(t, "weave launch --plugin=false", "Containers join with: eval $(weave env); docker run ...")
	s.launches(t, "weave stop && weave launch", "Containers join with: docker run --network weave ...")
	succeeds(t, s.Docker, "network", "inspect", "weave")
}
