package netnstests

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

// A login runs weave as a user of one host, with the default state directory below a home that other hosts may share.
type login struct {
	*lab.User
	name, home string
}

// logins returns a user on each host. They have one name and one home.
func logins(t *testing.T, name string, hosts ...*lab.Host) (all []login) {
	t.Helper()
	for _, h := range hosts {
		u, err := h.NewUser()
		if errors.Is(err, lab.ErrNoUsers) {
			skip.Because(t, err)
		}
		must(t, err)
		all = append(all, login{User: u, name: name})
		all[len(all)-1].home = all[0].Home
	}
	return all
}

func (u login) weave(args ...string) lab.Result { return u.program(u.Bin(), args...) }

func (u login) program(bin string, args ...string) lab.Result {
	return u.Run(append([]string{"env", "-u", "WEAVE_OPEN", "-u", "WEAVE_STATE_DIR", "-u", "XDG_STATE_HOME", "HOME=" + u.home, "USER=" + u.name, bin}, args...)...)
}

// identity returns the peer name of the user's running daemon.
func (u login) identity(t *testing.T) string {
	t.Helper()
	return userRun(t, u.weave("report", "-f", "{{.Router.Name}}"))
}

// hasPeers waits until the user's network consists of the daemons with these nicknames.
func (u login) hasPeers(t *testing.T, nicknames ...string) {
	t.Helper()
	for _, nickname := range nicknames {
		prints(t, `\(`+nickname+`\)`, u.weave, "status", "peers")
	}
	if got := strings.Fields(userRun(t, u.weave("report", "-f", "{{range .Router.Peers}}{{.NickName}} {{end}}"))); len(got) != len(nicknames) {
		t.Fatalf("%s on host%d has the peers %v, want %v", u.name, u.Host.Index, got, nicknames)
	}
}

// Machines that share a home and a machine ID each keep their own state, whichever runs, and whatever it is called.
func TestSharedHome(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 3}).Hosts
	u := logins(t, "bob", h...)
	launched := make([]lab.Result, len(u))
	var together sync.WaitGroup
	for i := range u {
		together.Go(func() { launched[i] = u[i].weave("launch", h[0].IP) })
	}
	together.Wait()
	var was []string
	beside := 0
	for i, r := range launched {
		userRun(t, r)
		beside += strings.Count(r.Stderr, "this machine keeps its state in "+u[0].home+"/.local/state/weave@host")
		was = append(was, u[i].identity(t))
	}
	if beside != 2 {
		t.Errorf("want one machine in the usual directory and two beside it: %v", launched)
	}
	u[0].hasPeers(t, "host1", "host2", "host3")

	userRun(t, u[2].weave("reset"))
	for i := range 2 {
		userRun(t, u[i].weave("status"))
		userRun(t, u[i].weave("stop"))
	}
	good(t, h[1].Run(t.Context(), nil, "", "hostname", "renamed"))
	for _, i := range []int{2, 1, 0} {
		userRun(t, u[i].weave("launch"))
		if now := u[i].identity(t); (now == was[i]) != (i < 2) || i == 2 && (now == was[0] || now == was[1]) {
			t.Errorf("host%d is %s; the hosts were %v", i+1, now, was)
		}
	}
}

// The state of the previous release stays its machine's, even if another machine is the first to run this release.
func TestSharedHomeOfEarlierRelease(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	u := logins(t, "bob", newLab(t, lab.Config{Hosts: 2}).Hosts...)
	program, err := os.ReadFile(releaseBinary(t, previousRelease))
	must(t, err)
	old := filepath.Join(u[0].Home, "earlier")
	must(t, lab.WriteProgram(old, program))
	t.Cleanup(func() { u[0].program(old, "stop") })
	userRun(t, u[0].program(old, "launch"))
	was := u[0].identity(t)
	userRun(t, u[1].weave("launch"))
	if u[1].identity(t) == was {
		t.Error("host2 took host1's identity")
	}
	userRun(t, u[0].weave("stop"))
	userRun(t, u[0].weave("launch"))
	if now := u[0].identity(t); now != was {
		t.Errorf("host1 was %s and is %s", was, now)
	}
}

// A target without a port leads to the same user's daemon. It never joins another user's.
//
//	host1, host2: alice at 6783, bob at 6793      host3: alice, and later bob
func TestSharedMachines(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 3}).Hosts
	alice, bob := logins(t, "alice", h...), logins(t, "bob", h...)
	quiet := func(r lab.Result) {
		t.Helper()
		if userRun(t, r); strings.Contains(r.Stderr, "does not accept") {
			t.Error(r)
		}
	}
	quiet(alice[1].weave("launch"))
	quiet(alice[0].weave("launch", h[1].IP))
	quiet(bob[1].weave("launch"))
	quiet(bob[0].weave("launch"))
	quiet(bob[0].weave("connect", h[1].IP))
	bob[0].hasPeers(t, "bob@host1", "bob@host2")
	alice[0].hasPeers(t, "host1", "host2")

	// Bob's daemon on host2 is late, as after a reboot of both hosts.
	quiet(bob[0].weave("stop"))
	quiet(bob[1].weave("stop"))
	refusedThere := func(r lab.Result) {
		t.Helper()
		if userRun(t, r); !strings.Contains(r.Stderr, "another user's") {
			t.Errorf("want a refusal: %v", r)
		}
	}
	refusedThere(bob[0].weave("launch", h[1].IP))
	userRun(t, bob[1].weave("launch", h[1].IP))
	bob[1].hasPeers(t, "bob@host1", "bob@host2")
	prints(t, "^0$", bob[1].weave, "report", "-f", "{{len .Problems}}")
	quiet(bob[0].weave("forget", h[1].IP))
	prints(t, "^$", bob[0].weave, "status", "targets")
	alice[1].hasPeers(t, "host1", "host2")

	if r := alice[0].weave("connect", h[2].IP); r.RC != 0 || r.Stdout != "" || !strings.Contains(r.Stderr, h[2].IP+" cannot be reached: ") {
		t.Errorf("nothing runs there: %v", r)
	}
	quiet(alice[0].weave("forget", h[2].IP))

	// Alice's daemon does not hide Bob's, which comes later.
	quiet(alice[2].weave("launch"))
	refusedThere(bob[0].weave("connect", h[2].IP))
	quiet(bob[2].weave("launch"))
	bob[0].hasPeers(t, "bob@host1", "bob@host2", "bob@host3")
	alice[2].hasPeers(t, "host3")

	if r := bob[0].weave("connect", h[2].IP+":6783"); r.RC != 1 || !strings.Contains(r.Stderr, "leads to "+h[2].IP+":6793") {
		t.Errorf("Alice's port passes for Bob's: %v", r)
	}

	// Bob's second project does not join his first, by the home or by the printed command.
	second := func(u login, args ...string) lab.Result {
		dir := u.Home + "/second"
		return u.program("env", append([]string{"WEAVE_STATE_DIR=" + dir, "WEAVE_RUN_DIR=" + dir, u.Bin()}, args...)...)
	}
	for _, u := range bob {
		t.Cleanup(func() { second(u, "stop") })
	}
	r := second(bob[0], "launch", h[1].IP)
	refusedThere(r)
	if r := bob[1].weave(strings.Fields(admitLine.FindString(r.Stderr))[1:]...); r.RC != 1 || !strings.Contains(r.Stderr, "for another daemon") {
		t.Errorf("the first project takes the second one's secret: %v", r)
	}
	quiet(second(bob[1], "launch"))
	prints(t, "^2$", func(args ...string) lab.Result { return second(bob[1], args...) }, "report", "-f", "{{len .Router.Peers}}")
	bob[0].hasPeers(t, "bob@host1", "bob@host2", "bob@host3")

	// Another daemon of Bob's does not stand in for one that is down.
	other := func(args ...string) lab.Result { return second(bob[2], args...) }
	quiet(bob[2].weave("stop"))
	quiet(other("launch", "--port", "6803"))
	prints(t, "connection refused", other, "log")
	quiet(bob[2].weave("launch"))
	bob[0].hasPeers(t, "bob@host1", "bob@host2", "bob@host3")
	prints(t, "^1$", other, "report", "-f", "{{len .Router.Peers}}")

	// A port is obeyed, and Alice may admit Bob.
	quiet(bob[2].weave("reset"))
	r = bob[2].weave("launch", h[0].IP+":6783")
	refusedThere(r)
	quiet(alice[0].weave(strings.Fields(admitLine.FindString(r.Stderr))[1:]...))
	bob[2].hasPeers(t, "host1", "host2", "bob@host3")
}

// A user who has state is not sent to root's daemon.
func TestOwnStateNeedsNoSudo(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	launch(t, h)
	u := user(t, h)
	for _, r := range []lab.Result{u.Weave("stop"), u.Weave("stop"), u.Weave("status"), u.Weave("reset"), u.Launch(), u.Weave("reset")} {
		if strings.Contains(r.Stderr, "use sudo") {
			t.Error(r)
		}
	}
}

// Two machines use one set-up of Podman in the home that they share, until both are reset. Podman's storage is local.
func TestPodmanSharedHome(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needs(t, "podman", "runc", "busybox", "newuidmap", "slirp4netns")
	m := machines(t, 2)
	one, two := newPodmanShell(t, m[0], true), podmanShell{Machine: m[1], user: true}
	two.bin = one.bin
	const storage = "mkdir -p ~/.local/share ~/.local/state; echo $HOME"
	shared, local := good(t, one.sh(storage)), good(t, two.sh(storage))
	for _, dir := range []string{"/.config", "/.local/state"} {
		good(t, two.Run("mount", "--bind", shared+dir, local+dir))
	}
	good(t, two.Run("mount", "--rbind", local, shared))
	second := func(line string) lab.Result { return two.sh("export HOME=" + shared + "\n" + forThisPodman(t, line)) }
	first := func(line string) lab.Result { return one.sh(forThisPodman(t, line)) }
	one.importImages(t)
	good(t, first("podman save -q -o ~/.config/image.tar nginx"))
	good(t, second("podman load -q -i ~/.config/image.tar"))

	good(t, first("weave launch --runtime=podman"))
	good(t, second("weave launch --runtime=podman "+m[0].Host.IP))
	good(t, first("podman run -d --network weave --name web nginx"))
	for _, joins := range []string{"--network weave ", "--label weave=true "} {
		prints(t, "^hello$", func(...string) lab.Result { return second("podman run --rm " + joins + "nginx wget -qO- web") })
	}
	if r := first("podman rm -f -t 0 web && weave setup-podman --remove && weave reset"); r.RC != 0 || strings.Count(r.Stderr, "host2 has state") != 2 {
		t.Errorf("both commands say why the set-up stays: %v", r)
	}
	for _, joins := range []string{"--network weave ", "--label weave=true "} {
		if out := good(t, second("podman run --rm "+joins+"nginx ip -o addr")); !strings.Contains(out, "/12 ") {
			t.Errorf("%s: the container has\n%s", joins, out)
		}
	}
	good(t, second("weave reset"))
	if left := two.traces(t); left != "" {
		t.Errorf("the last reset left\n%s", left)
	}
}

// The network weave outlasts pruning, also under a service manager, which creates it too. Other networks stay removed.
func TestPodmanPrune(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	if needs(t, "podman"); !hasDrivers(t) {
		return
	}
	for _, who := range []string{"root", "user"} {
		t.Run(who, func(t *testing.T) {
			s := podmanShells(t, 1, who == "user")[0]
			const joins = "podman run --rm --network weave busybox ip -o addr | grep /12"
			s.launches(t, "weave launch --runtime=podman", "--network weave")
			good(t, s.sh("podman network create -d weave shop && podman system prune -f && "+joins))
			if left := good(t, s.sh("podman network prune -f >/dev/null && podman network ls -q")); strings.Contains(left, "shop") || !strings.Contains(left, "weave") {
				t.Errorf("the networks are\n%s", left)
			}
			good(t, s.sh("weave reset"))
			if left := s.traces(t); left != "" {
				t.Errorf("reset left\n%s", left)
			}

			// Any datagram socket stands for the service manager's.
			manager, err := net.ListenPacket("unixgram", filepath.Join(s.bin, "notify"))
			must(t, err)
			defer manager.Close()
			must(t, os.Chmod(manager.LocalAddr().String(), 0o666), manager.SetDeadline(time.Now().Add(2*time.Minute)))
			s.inForeground(t, "NOTIFY_SOCKET=$BIN/notify weave launch --foreground --runtime=podman")
			_, _, err = manager.ReadFrom(make([]byte, 64))
			must(t, err)
			good(t, s.sh(joins+" && podman network prune -f && "+joins+" && weave setup-podman --remove"))
			if left := s.traces(t); left != "" {
				t.Errorf("setup-podman --remove left\n%s", left)
			}
		})
	}
}
