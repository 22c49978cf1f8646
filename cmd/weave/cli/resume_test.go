package cli

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/internal/util/fileutil"
)

// launched reads a command line as launch does, and saves the options as after a launch that succeeded.
func launched(t *testing.T, d launch.Dirs, args ...string) (o launch.Options, inv *invocation, warnings string) {
	t.Helper()
	var said strings.Builder
	inv = testInvocation(io.Discard, &said)
	inv.Dirs = d
	verb := &cli.Command{Name: "launch", ArgsUsage: "[<peer> ...]", Flags: launchFlags(), Before: inv.prepareLaunch, Action: func(c *cli.Context) (err error) {
		if o, err = inv.options(c); err != nil {
			return err
		}
		inv.sayFile()
		return d.Save(inv.givenOptions(c, o.Node), !c.Bool("foreground") || o.Inherited && d.Marked())
	}}
	if err := runCommand(t, verb, args...); err != nil {
		t.Fatalf("launch %q: %v", args, err)
	}
	return o, inv, said.String()
}

func launchDirs(t *testing.T) launch.Dirs {
	t.Helper()
	d := launch.Dirs{State: t.TempDir(), Run: "/r"}
	writeFile(t, filepath.Join(d.State, "weave.db"), "")
	return d
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// quiet keeps readOptions from trying ports.
var quiet = []string{"--port=7000", "--http-addr=", "--status-addr=/s"}

// A saved launch resumes with every option.
func TestResumeKeepsEveryOption(t *testing.T) {
	skip.UnderRace(t)
	all := []string{
		"--name=8a:3e:3e:3e:3e:3e", "--nickname=n", "--host=192.0.2.1", "--advertise-address=192.0.2.9", "--advertise-address=192.0.2.8:1",
		"--trusted-subnets=192.0.2.0/24,10.0.0.0/8", "--no-discovery", "--conn-limit=0", "--cipher=chacha20", "--mtu=auto",
		"--no-flow-cache", "--fastdp-encryption=ipsec", "--no-esp-offload", "--tap=water", "--queues=2", "--ipalloc-range=10.2.0.0/16",
		"--ipalloc-default-subnet=10.2.1.0/24", "--ipalloc-init=seed=8a:3e:3e:3e:3e:3e,::2", "--ipalloc-range-v6=fd00:1::/64", "--reclaim-after=1h",
		"--dns-domain=a.b", "--dns-ttl=7", "--dns-listen-address=192.0.2.1:54", "--dns-upstream=192.0.2.53", "--dns-fallback-timeout=1s",
		"--resolv-conf=/dev/null", "--runtime=docker,podman", "--docker-api=unix:///d", "--podman-api=unix:///p", "--allow-spoof", "--allow-unenforced-policy", "--allow-capture",
		"--discovery=proxy,weave", "--egress", "-H=tcp://127.0.0.1:1", "-H=/h", "--hostname-from-label=l", "--hostname-match=^(x+),$", "--hostname-replacement=y$1", "--tlscacert=/ca",
		"--tlscert=/c", "--tlskey=/k", "--without-dns", "--no-multicast-route", "--no-rewrite-hosts", "--no-default-ipalloc", "--rewrite-inspect",
		"--tls", "--tlsverify", "--plugin-socket=/a.sock", "--plugin-mesh-socket=/b.sock", "--no-restart", "--log-level=debug", "--public-status",
	}
	lines := [][]string{
		nil, all,
		{"--esp-offload"},
		{"--no-dns", "--ipalloc-range=", "--runtime=none", "--mtu=900"},
		{"--ipv6=false", "--ipalloc-init=consensus=3", "--proxy=false", "--plugin=false"},
		{"--ipalloc-init=observer", "--plugin-mesh-socket=", "--no-fastdp"},
		{"--docker-api="},
	}
	if os.Geteuid() == 0 {
		lines = append(lines, []string{"--compose", "--plugin-socket="})
	}
	for _, line := range lines {
		d := launchDirs(t)
		want, _, _ := launched(t, d, slices.Concat(quiet, line)...)
		want.Node.Resume = true
		for _, how := range []string{"saved", "saved again"} {
			if got, _, said := launched(t, d, "--resume"); packed(got) != packed(want) || said != "" {
				t.Errorf("%s: %s\ngot  %s\nwant %s", how, said, packed(got), packed(want))
			}
		}
	}
}

func TestResumePrecedence(t *testing.T) {
	d, dir := launchDirs(t), t.TempDir()
	t.Chdir(dir)
	writeFile(t, "weave.conf", "nickname = filed\nqueues = 1\npeer = old\npassword = secret\n")
	t.Setenv("WEAVE_MTU", "1000")
	launched(t, d, "--config=weave.conf", "--resolv-conf=r.conf", "--no-discovery", "-H=/h", "--log-level=debug", "--port=7000", "--http-addr=/typed", "--status-addr=")
	if text := fileutil.Text(d.State + "/weave.options"); strings.Contains(text, "secret") {
		t.Errorf("the password is saved: %s", text)
	}
	t.Chdir("/")
	t.Setenv("WEAVE_MTU", "")
	t.Setenv("WEAVE_HTTP_ADDR", "/variable")
	writeFile(t, dir+"/weave.conf", "nickname = edited\nlog-level = error\npeer = old\npassword = secret\n")
	o, _, _ := launched(t, d, "--resume", "--no-discovery=false", "-H=")
	if n := o.Node; n.MTU != 1000 || n.Names.ResolvConf != dir+"/r.conf" || n.Nickname != "edited" || n.Queues != 0 || o.Level != "debug" ||
		n.Listeners.HTTP != "/typed" || n.NoDiscovery || !n.Proxy.Implied || len(n.Peers)+len(n.Passwords) > 0 {
		t.Errorf("resumed with %s", packed(o))
	}

	t.Setenv("WEAVE_MTU", "1100")
	if err := os.Remove(dir + "/weave.conf"); err != nil {
		t.Fatal(err)
	}
	if o, _, said := launched(t, d, "--resume"); o.Node.MTU != 1100 || o.Node.Nickname != "edited" || o.Node.NoDiscovery || !strings.Contains(said, "is gone") {
		t.Errorf("with a new variable and without the file: %s%s", said, packed(o))
	}
	if o, _, _ := launched(t, d, quiet...); o.Level != "info" {
		t.Errorf("a plain launch has %s", packed(o))
	}

	writeFile(t, d.State+"/weave.options", `{"Options": [{"Name": "teleport", "Value": "true"}, {"Name": "nickname", "Value": "kept"}]}`)
	if o, _, said := launched(t, d, append(quiet, "--resume")...); o.Node.Nickname != "kept" || !strings.Contains(said, "--teleport=true of the last launch is ignored") {
		t.Errorf("with an option of a later release: %s%s", said, packed(o))
	}
}

// A daemon that shares its machine leaves the default listeners to the other one, even if it starts first at boot.
func TestMovedListenersAreSaved(t *testing.T) {
	d := launchDirs(t)
	inv := &invocation{Host: launch.Host{Dirs: d}}
	if err := runCommand(t, &cli.Command{Name: "launch", Flags: launchFlags(), Action: func(c *cli.Context) error {
		return d.Save(inv.givenOptions(c, config.Config{Listeners: config.Listeners{HTTP: "127.0.0.1:6794", Status: "/s"}}), true)
	}}, "--port=6793", "--status-addr=/s"); err != nil {
		t.Fatal(err)
	}
	if o, _, _ := launched(t, d, "--resume"); o.Node.Listeners.HTTP != "127.0.0.1:6794" {
		t.Errorf("resumed with %+v", o.Node.Listeners)
	}
}

// A service continues a launch that was not stopped. Otherwise its file counts, unless that has nothing to say.
func TestServiceOptions(t *testing.T) {
	const own = "nickname = filed\npeer = p\nport = 7000\nhttp-addr = ''\nstatus-addr = ''\n"
	for _, c := range []struct {
		name, file       string
		fromFile, marked bool
		nickname         string
		resumes          bool
	}{
		{name: "launched", file: "# nothing", marked: true, nickname: "typed", resumes: true},
		{name: "launched, with a file", file: own, marked: true, nickname: "typed", resumes: true},
		{name: "launched from the unit's file", file: own, fromFile: true, marked: true, nickname: "typed"},
		{name: "stopped", file: "# nothing", nickname: "typed"},
		{name: "stopped, with a file", file: own, nickname: "filed"},
	} {
		t.Run(c.name, func(t *testing.T) {
			d, path := launchDirs(t), filepath.Join(t.TempDir(), "weave.conf")
			writeFile(t, path, c.file)
			args := append(quiet, "--nickname=typed")
			if c.fromFile {
				args = append(args, "--config", path)
			}
			if launched(t, d, args...); !c.marked {
				if err := os.Remove(d.State + "/weave.boot"); err != nil {
					t.Fatal(err)
				}
			}
			t.Setenv("NOTIFY_SOCKET", "/n")
			o, inv, _ := launched(t, d, "--foreground", "--config", path)
			if o.Node.Nickname != c.nickname || o.Node.Resume != c.resumes || inv.file.continued != c.resumes || d.Marked() != c.marked {
				t.Errorf("marked %t, continued %t, %s", d.Marked(), inv.file.continued, packed(o))
			}
		})
	}
}

// The unit's file applies below the options of a launch, whether or not that was stopped. --resume reads it in the same way.
func TestUnitsFile(t *testing.T) {
	const edited = "nickname = filed\nqueues = 2\npeer = p\npassword = filed\n"
	for _, c := range []struct {
		name, file       string
		last             launch.Saved
		stopped          bool
		queues           int
		peers, passwords int
		said             string
	}{
		{name: "launched", file: edited, last: launch.Saved{Implied: true}, queues: 2, peers: 1, passwords: 1, said: ": queues=2 peer=p password\n"},
		{name: "stopped", file: edited, last: launch.Saved{Implied: true}, stopped: true, queues: 2, peers: 1, passwords: 1, said: "override nickname"},
		{name: "with peers", file: edited, last: launch.Saved{Implied: true, Chosen: []string{"peers"}}, queues: 2, passwords: 1, said: "override peer"},
		{name: "with a password", file: edited, last: launch.Saved{Implied: true, Chosen: []string{"secret"}}, queues: 2, peers: 1, said: "override password"},
		{name: "without a file", last: launch.Saved{Implied: true}},
		{name: "by 0.4.0", file: edited, queues: 2, said: "override password"},
		{name: "by 0.4.0, with a mistake", file: edited + "qeues = 1\n", said: "continues the last launch without this file"},
	} {
		t.Run(c.name, func(t *testing.T) {
			d, path := launchDirs(t), filepath.Join(t.TempDir(), "weave.conf")
			if c.file != "" {
				writeFile(t, path, c.file)
			}
			for _, option := range append(quiet, "--nickname=typed") {
				name, value, _ := strings.Cut(option[2:], "=")
				c.last.Options = append(c.last.Options, launch.SavedOption{Name: name, Value: value})
			}
			if err := d.Save(c.last, !c.stopped); err != nil {
				t.Fatal(err)
			}
			service := []string{"--foreground", "--config", path}
			t.Setenv("NOTIFY_SOCKET", "/n")
			for _, args := range [][]string{service, service, {"--resume"}} {
				o, _, said := launched(t, d, args...)
				n := o.Node
				if n.Nickname != "typed" || n.Queues != c.queues || len(n.Peers) != c.peers || len(n.Passwords) != c.passwords || !n.Resume ||
					c.passwords > 0 && !n.Restarted || len(args) > 1 && !strings.Contains(said, c.said) || strings.Contains(said, "=filed") {
					t.Errorf("%q: %s%s", args, said, packed(o))
				}
			}
		})
	}
}

// A launch keeps the options of the unit's file while that is gone, and reads the file again once it is back.
func TestUnitsFileIsGone(t *testing.T) {
	d, path := launchDirs(t), filepath.Join(t.TempDir(), "weave.conf")
	if err := d.Save(launch.Saved{Implied: true, Config: path, File: []launch.SavedOption{{Name: "nickname", Value: "kept"}}}, true); err != nil {
		t.Fatal(err)
	}
	t.Setenv("NOTIFY_SOCKET", "/n")
	for _, want := range []string{"kept", "back"} {
		if o, _, said := launched(t, d, append(quiet, "--foreground", "--config", path)...); o.Node.Nickname != want {
			t.Errorf("want the nickname %s: %s%s", want, said, packed(o))
		}
		writeFile(t, path, "nickname = back\n")
	}
}

// The Docker that a launch has found stays, although a unit lacks the shell's variables. DOCKER_HOST still replaces it.
func TestResumeKeepsFoundDocker(t *testing.T) {
	dir, d := t.TempDir(), launchDirs(t)
	dockerContexts(t, dir, "rootless", map[string]string{"rootless": "unix:///mine.sock"})
	t.Setenv("DOCKER_HOST", "")
	t.Setenv("DOCKER_CONFIG", dir)
	launched(t, d, quiet...)
	t.Setenv("DOCKER_CONFIG", t.TempDir())
	for _, c := range [][2]string{{"", "unix:///mine.sock"}, {"unix:///other.sock", "unix:///other.sock"}} {
		t.Setenv("DOCKER_HOST", c[0])
		if o, _, _ := launched(t, d, "--resume"); o.Node.Engines.Docker != c[1] {
			t.Errorf("with DOCKER_HOST=%s it resumes with %s, want %s", c[0], o.Node.Engines.Docker, c[1])
		}
	}
}
