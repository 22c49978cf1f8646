package netnstests

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

// The commands in examples/science work in an ordinary user's Podman on two hosts.
//
// WEAVE_SCIENCE_IMAGE is a tar file that stands in for Debian's image. It already holds the page's packages and has no package sources,
// so the Containerfile builds unchanged without a network.
func TestPodmanSciencePage(t *testing.T) {
	area.Repeats(t, area.Science, "TestRootlessPodman")
	const example, page = "../examples/science", "../examples/science/README.md"
	image := os.Getenv("WEAVE_SCIENCE_IMAGE")
	if image == "" {
		skip.Because(t, "WEAVE_SCIENCE_IMAGE is not set: run make test AREA=science")
	}
	shared, err := os.MkdirTemp("/var/tmp", "weave-science-")
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(shared) })
	ms := machines(t, 2)
	must(t, os.CopyFS(shared, os.DirFS(example)))
	good(t, ms[0].Run("chown", "-R", lab.MachineUser, shared))
	containerfile := pageText(t, example+"/Containerfile")

	var bin string
	for _, m := range ms {
		byDefault(m.Host)
		bin = usersWeave(t, m)
		// The import runs in the background because it can exceed the time limit of a command.
		good(t, m.AsUser("sh", "-c", `(podman import -q "$0" "$1"; echo "exit code $?") >import.log 2>&1 &`, image, strings.Fields(containerfile)[1]))
		t.Cleanup(func() {
			if t.Failed() {
				t.Log(m.AsUser("sh", "-c", `podman ps -a; for c in $(podman ps -aq); do podman logs --tail 20 $c; done; `+bin+`/weave log -n 30`))
			}
		})
	}
	for _, m := range ms {
		var log lab.Result
		eventually(t, 10*time.Minute, func() error {
			if log = m.AsUser("sh", "-c", "until grep -q 'exit code' import.log; do sleep 1; done; cat import.log"); log.Err != nil {
				return fmt.Errorf("%v", log)
			}
			return nil
		})
		if !strings.HasSuffix(log.Stdout, "exit code 0\n") {
			t.Fatalf("podman import: %s", log.Stdout)
		}
	}
	shell := func(host int, command string) lab.Result {
		return ms[host].AsUser("sh", "-c", fmt.Sprintf("cd %s; PATH=%s:$PATH\n%s", shared, bin, command))
	}

	commands := commandsOf(t, page)
	if len(commands) < 20 {
		t.Errorf("the page shows only %d commands", len(commands))
	}
	commands = append(commandsOf(t, "../docs/rootless.md")[:3], commands...) // launch, invite and join, to which the page refers
	token := regexp.MustCompile(`token=(\w+)`)
	var invitation pageInvitation
	for _, c := range commands {
		c = invitation.adapt(c)
		var wait time.Duration
		if strings.HasPrefix(c.command, "podman exec ") { // the server in the container may still be starting
			wait = 3 * time.Minute
		}
		listsToken := strings.HasSuffix(c.command, "jupyter notebook list")
		var r lab.Result
		eventually(t, wait, func() error {
			r = shell(c.host, addressed(c.command))
			if r.RC != 0 || r.Err != nil || c.prints != "" && r.Stdout != c.prints || listsToken && !token.MatchString(r.Stdout) {
				return fmt.Errorf("%s:%d: %v\nwant %q", page, c.line, r, c.prints)
			}
			return nil
		})
		invitation.note(r)
		t.Logf("%v host%d$ %s\n%s", r.Took.Round(time.Second), c.host+1, c.command, r.Stdout)
		if listsToken { // start a kernel through the published port, as a browser does
			answer := good(t, shell(0, "curl -sSf -X POST http://127.0.0.1:8888/api/kernels?"+token.FindString(r.Stdout)))
			if !strings.Contains(answer, `"python3"`) {
				t.Errorf("Jupyter answers %s", answer)
			}
		}
	}
}
