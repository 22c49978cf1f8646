package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/urfave/cli/v2"
)

func TestParseName(t *testing.T) {
	for in, want := range map[string]string{
		"": "", "::1": "00:00:00:00:00:01", "8A:3E:3e:3e:3e:3e": "8a:3e:3e:3e:3e:3e", "2::": "02:00:00:00:00:00",
		"8a:3e::1": "8a:3e:00:00:00:01", "8:3:3:3:3:3": "08:03:03:03:03:03",
	} {
		if got, err := parseName(in); got != want || err != nil {
			t.Errorf("%q: %q, %v", in, got, err)
		}
	}
	for _, in := range []string{
		"x", "::", "1:2:3:4:5", "2:2:3:4:5:6:7", "2:2:3::4:5:6", "2::3::4", "00:00:00:00:00:00", "01::1", "100::1", "2:2:3:4:5:+6",
		":2:3:4:5:6", "2:2:3:4:5:", "8a-3e-3e-3e-3e-3e", ":::1",
	} {
		if got, err := parseName(in); err == nil {
			t.Errorf("%q: %q", in, got)
		}
	}
}

func FuzzParseName(f *testing.F) {
	for _, seed := range []string{"::1", "8a:3e:3e:3e:3e:3e", "2::", ":::", "2::3::4"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, in string) {
		name, err := parseName(in)
		if err != nil || name == "" {
			return
		}
		if again, err := parseName(name); again != name || err != nil {
			t.Errorf("%q: %q, then %q, %v", in, name, again, err)
		}
	})
}

func TestDirs(t *testing.T) {
	env := map[string]string{"HOME": "/home/u"}
	getenv := func(name string) string { return env[name] }
	check := func(uid int, state, run string) {
		t.Helper()
		got, err := findState(getenv, uid)
		if err != nil || got != state {
			t.Errorf("state %q, %v; want %q", got, err, state)
		}
		if got := findRun(getenv, uid, state); got != run {
			t.Errorf("run %q; want %q", got, run)
		}
	}
	const nobody = 987654321 // has no /run/user
	check(0, "/var/lib/weave", "/run/weave")
	check(nobody, "/home/u/.local/state/weave", "/home/u/.local/state/weave/run")
	env["XDG_STATE_HOME"], env["XDG_RUNTIME_DIR"] = "relative", "relative" // the XDG specification says to ignore relative paths
	check(nobody, "/home/u/.local/state/weave", "/home/u/.local/state/weave/run")
	env["XDG_STATE_HOME"], env["XDG_RUNTIME_DIR"] = "/s", "/r"
	check(nobody, "/s/weave", "/s/weave/run") // /r does not exist
	env["XDG_RUNTIME_DIR"] = t.TempDir()
	check(nobody, "/s/weave", env["XDG_RUNTIME_DIR"]+"/weave")
	env["WEAVE_STATE_DIR"], env["WEAVE_RUN_DIR"] = "/a", "/b"
	check(0, "/a", "/b")
	check(nobody, "/a", "/b")
	if _, err := findState(func(string) string { return "" }, nobody); err == nil {
		t.Error("state without a home")
	}
}

func TestAbsoluteTarget(t *testing.T) {
	own := fmt.Sprintf("/proc/%d/", os.Getpid())
	here, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	for in, want := range map[string]string{
		"c1": "c1", "1234": "1234", "/run/netns/c1": "/run/netns/c1", "./c1": here + "/c1",
		"/proc/self/ns/net": own + "ns/net", "/proc/thread-self/ns/net": own + "ns/net",
	} {
		if got, err := absoluteTarget(in); got != want || err != nil {
			t.Errorf("%q: %q, %v", in, got, err)
		}
	}
}

// The options of launch reach its child processes unchanged, and their command line shows no password.
func TestHandover(t *testing.T) {
	var want options
	launch := &cli.Command{Name: "launch", ArgsUsage: "[<peer> ...]", Flags: launchFlags(), Action: func(c *cli.Context) (err error) {
		want, err = readOptions(c, dirs{state: "/s", run: "/r"})
		return err
	}}
	if err := runCommand(t, launch,
		"--name=8a:3e:3e:3e:3e:3e", "--nickname=host1", "--port=7000", "--password=a secret, and more", "--log-level=debug",
		"--no-restart", "--host=192.0.2.1", "--advertise-address=192.0.2.9", "--trusted-subnets=192.0.2.0/24", "--mtu=auto", "--ipalloc-range=10.2.0.0/16",
		"--ipalloc-init=seed=8a:3e:3e:3e:3e:3e", "--reclaim-after=1h", "--dns-domain=a.b", "--dns-upstream=192.0.2.53", "--runtime=docker", "--docker-api=unix:///d",
		"--hostname-match=^(x+)$", "--hostname-replacement=$1", "-H=tcp://127.0.0.1:1", "--rewrite-inspect",
		"peer1", "peer2:1",
	); err != nil {
		t.Fatal(err)
	}
	name, value, _ := strings.Cut(want.pack(), "=")
	t.Setenv(name, value)
	got, err := readHandover()
	if err != nil {
		t.Fatal(err)
	}
	if a, b := got.pack(), want.pack(); a != b || !strings.Contains(a, "a secret") || !strings.Contains(a, "^(x+)$") || !got.Node.Engines.Naming.Match.MatchString("xx") {
		t.Errorf("got  %s\nwant %s", a, b)
	}
	if line := strings.Join(want.commandLine(), " "); strings.Contains(line, "secret") || !strings.Contains(line, "launch") {
		t.Errorf("the command line is %q", line)
	}
	t.Setenv(name, "")
	if _, err := readHandover(); err == nil {
		t.Error("nothing was handed over, and taken")
	}
}

func TestPasswordSources(t *testing.T) {
	read := func(args ...string) (string, error) {
		var got string
		launch := &cli.Command{Name: "launch", Flags: launchFlags(), Action: func(c *cli.Context) error {
			opts, err := readOptions(c, dirs{})
			got = strings.Join(opts.Node.Passwords, "|")
			return err
		}}
		err := runCommand(t, launch, args...)
		return got, err
	}
	file := filepath.Join(t.TempDir(), "passwords")
	t.Setenv("WEAVE_PASSWORD", "env\r\nmore ")
	for _, c := range []struct{ saved, args, want string }{
		{"", "", "env|more "},
		{"", "--password=flag", "flag"},
		{"", "--password=a, b ;--password=c\r\n", "a, b |c"},
		{"one\r\n\r\ntwo \r\n", "--password-file=" + file, "one|two "},
		{"one\n", "--password=a;--password-file=" + file, "a|one"},
		{"\ufeffone\rtwo", "--password-file=" + file, "\ufeffone|two"}, // the daemon takes it with and without the mark
		{"\xff\xfeo\x00n\x00e\x00\r\x00\n\x00", "--password-file=" + file, "one"},
		{"B\xfcro\n", "--password-file=" + file, "B\xfcro"},
	} {
		if err := os.WriteFile(file, []byte(c.saved), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := read(strings.FieldsFunc(c.args, func(r rune) bool { return r == ';' })...); got != c.want || err != nil {
			t.Errorf("%q with %q in the file: %q, %v; want %q", c.args, c.saved, got, err, c.want)
		}
	}
	for arg, want := range map[string]string{
		"--password=": "--password is empty", "--password= ": "--password is empty", "--password=a\nb": "one line",
		"--password-file=/nowhere": "no such file", "--password-file=/dev/null": "holds no password",
	} {
		if _, err := read(arg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", arg, err, want)
		}
	}
}

func TestLogIsBounded(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "weave.log")
	const limit = 1000
	log, err := openLog(path, limit, false)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 500 {
		if _, err := fmt.Fprintf(log, "line %03d\n", i); err != nil {
			t.Fatal(err)
		}
		if i == 250 { // a new daemon appends to the existing file
			log.Close()
			if log, err = openLog(path, limit, false); err != nil {
				t.Fatal(err)
			}
		}
	}
	log.Close()
	old, _ := os.ReadFile(path + ".1")
	current, _ := os.ReadFile(path)
	if len(old) > limit || len(current) > limit {
		t.Errorf("%d and %d bytes", len(old), len(current))
	}
	all := string(old) + string(current)
	var want strings.Builder
	for i := 500 - strings.Count(all, "\n"); i < 500; i++ {
		fmt.Fprintf(&want, "line %03d\n", i)
	}
	if diff := cmp.Diff(want.String(), all); diff != "" || len(old) == 0 {
		t.Errorf("lines lost: %s", diff)
	}
}

func TestTail(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log")
	if got := tail(path, 0); got != "" {
		t.Errorf("no file: %q", got)
	}
	var b strings.Builder
	for i := range 30 {
		fmt.Fprintf(&b, "%d\n", i)
	}
	if err := os.WriteFile(path, []byte(b.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := tail(path, 0); !strings.HasPrefix(got, "10\n") || !strings.HasSuffix(got, "29\n") {
		t.Errorf("last lines: %q", got)
	}
	if got := tail(path, int64(b.Len())-3); got != "29\n" {
		t.Errorf("from an offset: %q", got)
	}
	if got := tail(path, 1<<40); !strings.HasSuffix(got, "29\n") {
		t.Errorf("rotated: %q", got)
	}
}

func TestListening(t *testing.T) {
	const sockets = `Num       RefCount Protocol Flags    Type St Inode Path
0000000000000000: 00000002 00000000 00010000 0001 01 435698 /run/weave/weave-api.sock
0000000000000000: 00000002 00000000 00010000 0001 01 435699 /run/weave/weave.sock
0000000000000000: 00000003 00000000 00000000 0001 03 435700 /run/weave3/weave-api.sock
0000000000000000: 00000002 00000000 00010000 0001 01 435701 /home/a b/run/weave-api.sock
0000000000000000: 00000002 00000000 00010000 0001 01 435702 @/abstract
0000000000000000: 00000003 00000000 00000000 0001 03 435703
`
	want := []string{"/run/weave", "/home/a b/run"}
	if diff := cmp.Diff(want, listening(sockets, "weave-api.sock")); diff != "" {
		t.Error(diff)
	}
}

// log -f continues in the new file after a rotation.
func TestFollowLog(t *testing.T) {
	t.Parallel()
	d := dirs{state: t.TempDir(), run: t.TempDir()}
	l, err := openLog(d.logPath(), 10, false)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	ctx, stop := context.WithTimeout(context.Background(), testTimeout)
	defer stop()
	in, out := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		inv := invocation{stdout: out, stderr: io.Discard, dirs: d}
		ended <- inv.log(ctx, -1, true)
	}()
	lines := bufio.NewScanner(in)
	for i := range 5 {
		want := fmt.Sprint("line ", i)
		fmt.Fprintln(l, want)
		if !lines.Scan() || lines.Text() != want {
			t.Fatalf("read %q, %v, want %q", lines.Text(), lines.Err(), want)
		}
	}
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

func TestReadPolicy(t *testing.T) {
	file := filepath.Join(t.TempDir(), "policy")
	for raw, want := range map[string]string{
		"default deny\r\n": "default deny\n", "\xff\xfed\x00e\x00n\x00y\x00": "deny",
	} {
		if err := os.WriteFile(file, []byte(raw), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := readPolicy(file); got != want || err != nil {
			t.Errorf("%q: %q, %v", raw, got, err)
		}
	}
	if err := os.WriteFile(file, []byte("# B\xfcro\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := readPolicy(file); err == nil || !strings.Contains(err.Error(), file+": line 1 is not in UTF-8") {
		t.Errorf("another encoding: %v", err)
	}
}
