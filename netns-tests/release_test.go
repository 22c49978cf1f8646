package netnstests

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

// The commits of the releases 0.1.0 to 0.6.0, whose stored state must open. Only the last one's program is run.
// The third added clients. The fourth added audits, the saved launch, and hosts and clients in separate networks. The fifth added the
// removal of hosts, rotations of the password, and single services. The last added ephemeral hosts, loans, and joins of hosts with a past.
const (
	firstRelease    = "29f4466"
	secondRelease   = "2e03614"
	thirdRelease    = "92242b2"
	fourthRelease   = "f51679de"
	fifthRelease    = "ab4b9350"
	previousRelease = "fd5467e3"
)

var allReleases = []string{firstRelease, secondRelease, thirdRelease, fourthRelease, fifthRelease, previousRelease}

// forFixtures runs a test for each of the releases, in parallel. The test may use what testdata has of the release.
func forFixtures(t *testing.T, test func(t *testing.T, release string), releases ...string) {
	for _, release := range releases {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			test(t, release)
		})
	}
}

// hasClients reports whether a release serves WireGuard clients.
func hasClients(release string) bool { return release != firstRelease && release != secondRelease }

// sinceFourth reports whether a release has what 0.4.0 added, such as the saved launch and the records of furnish.
func sinceFourth(release string) bool { return hasClients(release) && release != thirdRelease }

// sinceFifth reports whether a release has what 0.5.0 added, such as the records of recordMembership and furnishEngines.
func sinceFifth(release string) bool { return sinceFourth(release) && release != fourthRelease }

// sinceSixth reports whether a release has what 0.6.0 added, such as small shares and the records of recordOutlets.
func sinceSixth(release string) bool { return sinceFifth(release) && release != fifthRelease }

// recordState copies a state file into testdata.
func recordState(t *testing.T, from, release, name string) {
	t.Helper()
	state, err := os.ReadFile(from)
	must(t, err, os.WriteFile(filepath.Join("testdata/release", release, name), state, 0o644))
}

// restoreState copies a state file from testdata.
func restoreState(t *testing.T, release, name, to string) {
	t.Helper()
	state, err := os.ReadFile(filepath.Join("testdata/release", release, name))
	must(t, err, os.WriteFile(to, state, 0o600))
}

var record = flag.Bool("record", false, "write what testdata has of a release; WEAVE_BIN is that release, and -run names its subtest")

// releaseBinary returns the program of a release, or skips the test if it cannot be built.
func releaseBinary(t *testing.T, release string) string {
	t.Helper()
	inArea(t, area.Releases, area.Engines)
	var stderr bytes.Buffer
	cmd := exec.Command("../scripts/release.sh", release)
	cmd.Stderr = &stderr
	path, err := cmd.Output()
	if err != nil {
		skip.Because(t, "the release", release, "cannot be built:", stderr.String())
	}
	return strings.TrimSpace(string(path))
}

// resident creates a namespace with the given name, which parallel tests must not use.
func resident(t *testing.T, name string) *lab.NS {
	t.Helper()
	n, err := lab.NewNS(name, name)
	must(t, err)
	t.Cleanup(func() { _ = n.Close() })
	return n
}

// inhabited sets up two hosts, so that the first one's state has every kind of record of the first release. The names of the
// namespaces begin with the lab's ID, and their DNS names do not.
//
//	web, db ── host1 ═══ host2 ── app
func inhabited(t *testing.T, l *lab.Lab) (web, db, app *lab.NS) {
	t.Helper()
	h1, h2 := l.Hosts[0], l.Hosts[1]
	run(t, h1, "launch", "--name=8a:00:00:00:00:01", "--nickname=one", "--password=first", "--trusted-subnets=10.99.1.0/24")
	run(t, h2, "launch", "--name=8a:00:00:00:00:02", "--nickname=two", "--password=first", h1.IP)
	waitMesh(t, h1, h2)
	run(t, h1, "prime")
	web, db, app = resident(t, l.ID+"web"), resident(t, l.ID+"db"), resident(t, l.ID+"app")
	run(t, h1, "attach", "--name=web", web.Name)
	run(t, h1, "attach", "10.2.1.1/24", "net:default", "--name=store", db.Name)
	run(t, h2, "attach", "--name=app", app.Name)
	heardOf(t, h1, "app")
	run(t, h1, "dns-add", "192.0.2.7", "-h", "outside.weave.local")
	run(t, h1, "dns-add", "--service=http/tcp/80", web.Name)
	run(t, h1, "expose", "10.2.1.9/24", "net:default", "-h", "gate.weave.local")
	greets(t, app, "0.0.0.0:90", "app.")
	greets(t, h2.NS, "10.99.0.2:70", "file")
	run(t, h1, "service", "export", "9000", "app:90")
	run(t, h1, "service", "import", "files:70", "10.99.0.2:70")
	run(t, h1, "password", "add", "second")
	run(t, h1, "connect", "10.99.0.77")
	if r := h1.Policy(releasePolicy); r.RC != 0 {
		t.Fatal(r)
	}
	return web, db, app
}

// heardOf waits until a host can resolve a name.
func heardOf(t *testing.T, h *lab.Host, name string) {
	t.Helper()
	eventually(t, soon, func() error {
		if r := h.Weave("dns-lookup", name); r.Stdout == "" {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
}

const releasePolicy = `default deny
group shops name web
group data name store
group clients name app
allow clients -> shops tcp 80,81
allow clients -> shops icmp
allow shops -> data
allow * -> clients
`

// recorded lists the commands whose output scripts parse. "@web" stands for the name of that namespace.
var recorded = [][]string{
	{"status"},
	{"status", "targets"},
	{"status", "connections"},
	{"status", "peers"},
	{"status", "dns"},
	{"status", "ipam"},
	{"ps"},
	{"ps", "@web"},
	{"dns-lookup", "web"},
	{"dns-lookup", "app"},
	{"dns-args"},
	{"ipam", "check"},
	{"service", "list"},
	{"policy", "show"},
	{"policy", "status"},
	{"policy", "test", "app", "web", "80"},
	{"password", "list"},
	{"env"},
	{"config"},
	{"expose"},
	{"version"},
	{"report", "-f", "{{.Router.NickName}} {{.Router.Encryption}} {{len .Router.Peers}}"},
	{"status", "networks"},
	{"status", "--json", "targets"},
	{"status", "--all-hosts", "targets"},
	{"client", "list"},
	{"policy", "test", "phone", "web", "80"},
	{"ps", "nobody", "@web"},
	{"service", "ls"},
	{"policy", "test", "app@two", "web:80"},
	{"policy", "test", "web", "store", "53/udp"},
	{"dns-lookup", "app@two"},
	{"dns-lookup", "--network", "nowhere", "web"},
	{"flows", "nobody"},
	{"hosts"},
	{"ps", "--network", "weave"},
	{"ps", "--network", "nowhere"},
	{"status", "--network", "weave", "dns"},
	{"dns-lookup", "--json", "app"},
	{"dns-lookup", "--json", "nobody"},
	{"service", "list", "--json"},
	{"service", "list", "--network", "weave"},
	{"password", "list", "--json"},
	{"policy", "test", "--json", "app", "web", "80"},
	{"policy", "test", "--json", "app", "web", "82"},
	{"remove", "nobody"},
	{"remove", "one"},
	{"join", "nonsense"},
	{"policy", "show", "--overruled"},
	{"dns-lookup", "nearest.web"},
	{"dns-lookup", "nearest.app"},
	{"service", "export", "--proxy-protocol", "53/udp", "app:90"},
}

// A variation says which outputs differ in a part.
type variation int

const (
	runs   variation = iota // those of any two runs
	setups                  // only those of different machines or scenarios
)

// varying matches the parts of the output that differ.
var varying = []struct {
	between  variation
	what, by string
}{
	{setups, `(?m)^( *Upstream:).*`, "$1"}, // depends on the machine's resolv.conf
	{setups, `\(no fastdp: .*`, ""},        // depends on the machine's kernel
	{runs, `[0-9a-f]{2}(:[0-9a-f]{2}){5} `, "MAC "},
	{runs, `weave:client:[0-9a-f]+`, "weave:client:ID"},
	{runs, `"MAC": "\S+"`, `"MAC": "MAC"`},
	{setups, `169\.254\.\d+\.\d+`, "SERVER"},
	{setups, `net:\[\d+`, "net:["},
	{setups, `(?m)^-> 10\.99\.0\.77:.*`, "UNREACHABLE"},
	{setups, `, 1 (connecting|retrying|failed|pending)`, ", 1 UNREACHABLE"},
	{setups, `\n +Warning: link to 10\.99\.0\.77:.*\n`, ""}, // appears once an attempt has failed
	{runs, `(:\d{5}) +`, ":PORT "},
	{runs, `rtt=\S+ loss=\S+`, "rtt="},
	// On a busy machine, the path over IPv6 may measure faster for a while.
	{runs, `mtu=1398 direct \[fd99::2\]:6783 rtt= mtu=1398`, "mtu=1418 direct 10.99.0.2:6783 rtt= mtu=1418"},
	{runs, `(?m)^(\w+) +(\S+:6783) +up +(\w+) +\S+ +(\d+) +\S+$`, "$1 $2 up $3 RTT $4 VERSION"}, // of hosts, whose padding follows the RTT
	{setups, ` up (direct|kernel) RTT `, " up PATH RTT "},
	{runs, `set at \S+ \S+ `, "set at TIME "},
	{runs, `(?m) +\d+ +\d+$`, " COUNT"},
	{setups, `(?m)^( *Version: |weave script |weave )\S+`, "${1}VERSION"},
}

// answerOf returns what a script gets from a command: its standard output and its exit code.
func answerOf(r lab.Result) string {
	if r.Stdout != "" && !strings.HasSuffix(r.Stdout, "\n") {
		r.Stdout += "\n"
	}
	return fmt.Sprintf("%sexit code %d\n", r.Stdout, r.RC)
}

// transcript runs the commands of recorded on the first host.
func transcript(l *lab.Lab) string {
	var b strings.Builder
	for _, args := range recorded {
		args = slices.Clone(args)
		for i := range args {
			if name, ok := strings.CutPrefix(args[i], "@"); ok {
				args[i] = l.ID + name
			}
		}
		fmt.Fprintf(&b, "$ weave %s\n%s", strings.Join(args, " "), answerOf(l.Hosts[0].Weave(args...)))
	}
	text := strings.ReplaceAll(b.String(), l.ID, "")
	for _, v := range varying {
		text = regexp.MustCompile(v.what).ReplaceAllString(text, v.by)
	}
	return text
}

// passingSeries matches the series that come and go.
var passingSeries = regexp.MustCompile(`type="unknown"|"handshake_re|"handshake_unknown_peer"`)

// series returns the names and labels of weave's Prometheus series, without values or Go runtime metrics.
func series(t *testing.T, h *lab.Host) []string {
	t.Helper()
	r := h.Run(t.Context(), nil, "", "curl", "-sS", "http://127.0.0.1:6782/metrics")
	must(t, r.Err)
	var out []string
	for line := range strings.Lines(r.Stdout) {
		name := line[:max(0, strings.LastIndexByte(line, ' '))]
		if strings.HasPrefix(name, "weave_") && !passingSeries.MatchString(name) {
			out = append(out, regexp.MustCompile(`version="[^"]*"`).ReplaceAllString(name, `version="VERSION"`))
		}
	}
	slices.Sort(out)
	return out
}

// The current output contains all lines of the previous release's output, in the same order and with the corrections; new lines may appear
// between them. All of that release's metric series still exist.
func TestAnswersOfEarlierRelease(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	forFixtures(t, answersOf, previousRelease)
}

func answersOf(t *testing.T, release string) {
	l := newLab(t, lab.Config{Hosts: 2})
	inhabited(t, l)
	addClients(t, l, release)
	answersFile, seriesFile := "testdata/release/"+release+"/answers.txt", "testdata/release/"+release+"/metrics.txt"
	got, metrics := transcript(l), series(t, l.Hosts[0])
	if *record {
		must(t, os.WriteFile(answersFile, []byte(got), 0o644), os.WriteFile(seriesFile, []byte(strings.Join(metrics, "\n")+"\n"), 0o644))
		visit(t, l)
		furnish(t, l)
		must(t, l.Hosts[0].KillAll())
		recordState(t, filepath.Join(l.Hosts[0].StateDir, "weave.db"), release, "killed.db")
		recordState(t, filepath.Join(l.Hosts[0].StateDir, "weave.options"), release, "weave.options")
		recordOpenRun(t, l.Hosts[0], release)
		return
	}
	want, err := os.ReadFile(answersFile)
	must(t, err)
	answers, recordings := strings.Split(got, "$ weave "), strings.Split(string(want), "$ weave ")
	if len(answers) != len(recordings) {
		t.Fatalf("%d commands ran, and %s has %d", len(answers)-1, answersFile, len(recordings)-1)
	}
	for i, answer := range answers[1:] { // nothing precedes the first command
		command, recording, _ := strings.Cut(recordings[i+1], "\n")
		lines := slices.Collect(strings.Lines(answer))
		for line := range strings.Lines(command + "\n" + corrected("weave "+command, recording)) {
			at := slices.Index(lines, line)
			if at < 0 {
				t.Errorf("no line %q any more, or not in its place, in\n$ weave %s", line, answer)
				break
			}
			lines = lines[at+1:]
		}
	}
	want, err = os.ReadFile(seriesFile)
	must(t, err)
	for name := range strings.Lines(string(want)) {
		if name = strings.TrimSpace(name); !slices.Contains(metrics, name) {
			t.Errorf("no metric %s any more", name)
		}
	}
}

// keptBy returns an error if a host's output lacks an expected line. Each want is a command and the lines that it must print.
func keptBy(h *lab.Host, want ...[2]string) error {
	for _, w := range want {
		r := h.Weave(strings.Fields(w[0])...)
		for line := range strings.Lines(w[1]) {
			if r.RC != 0 || !strings.Contains(r.Stdout, strings.TrimSpace(line)) {
				return fmt.Errorf("no %q: %v", line, r)
			}
		}
	}
	return nil
}

// A state file that an earlier release left at a power failure loads completely after a reboot.
func TestStateOfEarlierRelease(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	forFixtures(t, stateOf, allReleases...)
}

func stateOf(t *testing.T, release string) {
	l := newLab(t, lab.Config{Hosts: 1})
	h := l.Hosts[0]
	restoreState(t, release, "killed.db", filepath.Join(h.StateDir, "weave.db"))
	if sinceFourth(release) {
		restoreState(t, release, "weave.options", filepath.Join(h.StateDir, "weave.options"))
	}
	listens(t, h.NS, "0.0.0.0:7")
	run(t, h, "launch", "--resume", "--nickname=one")
	shares := "8a:00:00:00:00:01(one)                  786432 IPs\n8a:00:00:00:00:02(two)                  262144 IPs"
	if sinceSixth(release) {
		shares = "8a:00:00:00:00:01(one)                 1048305 IPs\n8a:00:00:00:00:02(two)                     271 IPs"
	}
	eventually(t, soon, func() error {
		return keptBy(h, [][2]string{
			{"status", "8a:00:00:00:00:01(one)\nEncryption: enabled"},
			{"status targets", "10.99.0.77"},
			{"password list", "19ccc0199a74c8f9\n20b43fd93ee3400e"},
			{"policy show", releasePolicy},
			{"service list", "export tcp 9000 app:90\nimport tcp files:70 10.99.0.2:70"},
			{"ps", "10.2.1.9/24 10.32.0.3/12 fd78:f1bf:fd9c::a20:3/108"},
			{"status dns", "gate         10.32.0.3\noutside      192.0.2.7"},
			{"status ipam", shares},
		}...)
	})
	if sinceFourth(release) {
		keptFurniture(t, h)
	}
	if hasClients(release) {
		keptClients(t, l, release)
	}
}

// Hosts of the previous release and of this one share a network, and either host is upgraded without losing state.
//
//	web, db ── host1 ═══ host2 ── app
func TestReleasesShareANetwork(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	t.Run("host1", func(t *testing.T) { shareANetwork(t, 0, "--nickname=one", "10.99.0.77") })
	t.Run("host2", func(t *testing.T) { shareANetwork(t, 1, "--nickname=two", "10.99.0.1") })
}

// shareANetwork starts the host with an index on the previous release, and then launches this one there with args.
func shareANetwork(t *testing.T, index int, args ...string) {
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 3})
	h1, h2, outside := l.Hosts[0], l.Hosts[1], l.Hosts[2]
	upgraded := l.Hosts[index]
	upgraded.Bin = releaseBinary(t, previousRelease)
	web, db, app := inhabited(t, l)
	first := strings.Fields(run(t, h1, "ps", web.Name))
	ipWeb, _, _ := strings.Cut(first[2], "/")
	attachments := [][2]string{
		{"ps " + web.Name, run(t, h1, "ps", web.Name)},
		{"ps " + db.Name, run(t, h1, "ps", db.Name)},
		{"ps", "10.2.1.9/24 10.32.0.3/12"},
		{"password list", "19ccc0199a74c8f9\n20b43fd93ee3400e"},
		{"status targets", "10.99.0.77"},
		{"service list", "export tcp 9000 app:90 10.44.0.0:90 up\nimport tcp files:70 10.99.0.2:70 10.99.0.2:70 up"},
	}
	network := [][2]string{
		{"policy show", releasePolicy},
		{"dns-lookup web", ipWeb},
		{"dns-lookup app", "10.44.0.0"},
		{"dns-lookup outside", "192.0.2.7"},
		{"dns-lookup store", "10.2.1.1\n10.32.0.2"},
	}
	check := func(when string) {
		t.Helper()
		waitMesh(t, h1, h2)
		if err := lab.Eventually(settle, func() error {
			if err := errors.Join(keptBy(h1, slices.Concat(attachments, network)...), keptBy(h2, network...)); err != nil {
				return err
			}
			if _, err := app.Ping(ipWeb, 56, time.Second); err != nil {
				return fmt.Errorf("app to web: %w", err)
			}
			word, c, err := greeting(outside.NS, h1.IP+":9000")
			if err != nil || word != "app." {
				return fmt.Errorf("the service answers %q: %w", word, err)
			}
			return c.Close()
		}); err != nil {
			t.Fatalf("%s: %v", when, err)
		}
		if _, err := app.Ping("10.32.0.2", 56, 300*time.Millisecond); err == nil {
			t.Errorf("%s: app reaches the store, which the policy denies", when)
		}
		if _, err := db.Ping(ipWeb, 56, 300*time.Millisecond); err == nil {
			t.Errorf("%s: the store reaches web, which the policy denies", when)
		}
	}
	check("before the upgrade")
	run(t, upgraded, "stop")
	upgraded.Bin = ""
	good(t, upgraded.Weave(append([]string{"launch", "--password=first", "--password=second", "--trusted-subnets=10.99.1.0/24"}, args...)...))
	check("after the upgrade")
}
