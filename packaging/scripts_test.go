package packaging

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// fakes replaces the programs that the maintainer scripts call. Files in $ROOT hold the state, and calls that change it are logged.
var fakes = map[string]string{
	"weave": `case $1 in
  status | report) [ -e "$ROOT/active" -o -e "$ROOT/by-hand" ] && echo name ;;
  stop) if [ -e "$ROOT/active" -o -e "$ROOT/by-hand" ]; then echo weave stop >>"$ROOT/log"; rm -f "$ROOT/active" "$ROOT/by-hand"; fi ;;
  *) echo weave "$@" >>"$ROOT/log" ;;
esac`,
	"systemctl": `case $1 in
  is-active | is-enabled) [ -e "$ROOT/${1#is-}" ] ;;
  start | stop | try-restart)
    echo "${VIA:-systemctl} $1" >>"$ROOT/log"
    case $1 in start) : >"$ROOT/active" ;; stop) rm -f "$ROOT/active" ;; esac ;;
esac`,
	"deb-systemd-invoke": `[ ! -e "$ROOT/forbidden" ] && [ "$1" != start -o -e "$ROOT/enabled" ] || exit 0
VIA=invoke systemctl "$@"`,
}

// absolute matches the directories of the host in a script.
var absolute = regexp.MustCompile(`/(etc|run|var)/`)

func TestMaintainerScripts(t *testing.T) {
	const aborted = "preremove remove, postinstall abort-remove"
	for _, c := range []struct{ name, state, steps, want string }{
		{"upgrade", "enabled active", "preremove upgrade, postinstall configure", "invoke try-restart"},
		{"aborted removal", "enabled active", aborted, "invoke stop, invoke start"},
		{"aborted removal of a disabled unit", "active", aborted, "invoke stop, systemctl start"},
		{"aborted removal of an unused unit", "", aborted, "invoke stop"},
		{"aborted removal after a launch by hand", "enabled by-hand", aborted, "invoke stop, weave stop"},
		{"aborted removal with Podman", "hook", aborted, "weave setup-podman --remove, invoke stop, weave setup-podman --all"},
		{"aborted deconfiguration", "enabled", "preremove deconfigure, postinstall abort-deconfigure", "invoke start"},
		{"policy-rc.d", "enabled active forbidden", "postinstall configure, " + aborted, ""},
		{"rpm", "enabled active not-debian", "postinstall 2, preremove 0", "systemctl try-restart, systemctl stop"},
	} {
		t.Run(c.name, func(t *testing.T) {
			root := t.TempDir()
			write := func(name, text string) {
				t.Helper()
				path := filepath.Join(root, name)
				if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o755)); err != nil {
					t.Fatal(err)
				}
			}
			for name, text := range fakes {
				if name != "deb-systemd-invoke" || !strings.Contains(c.state, "not-debian") {
					write("bin/"+name, "#!/bin/sh\n"+text+"\n")
				}
			}
			for _, name := range []string{"cat", "grep", "rm"} { // the only real programs in PATH
				path, err := exec.LookPath(name)
				if err := errors.Join(err, os.Symlink(path, filepath.Join(root, "bin", name))); err != nil {
					t.Fatal(err)
				}
			}
			for _, name := range append(strings.Fields(c.state), "log", "run/systemd/system/unit") {
				write(name, "")
			}
			if c.state == "hook" {
				write("etc/containers/oci/hooks.d/weave.json", `"`+root+`/bin/weave" "--all"`)
			}
			for step := range strings.SplitSeq(c.steps, ", ") {
				name, arg, _ := strings.Cut(step, " ")
				text, err := os.ReadFile("scripts/" + name + ".sh")
				if err != nil {
					t.Fatal(err)
				}
				script := strings.ReplaceAll(absolute.ReplaceAllString(string(text), root+"$0"), "@bindir@", root+"/bin")
				run(t, []string{"ROOT=" + root, "PATH=" + root + "/bin"}, "sh", "-c", script, name, arg)
			}
			log, err := os.ReadFile(filepath.Join(root, "log"))
			if got := strings.ReplaceAll(strings.TrimSpace(string(log)), "\n", ", "); err != nil || got != c.want {
				t.Errorf("calls: %q, %v; want %q", got, err, c.want)
			}
		})
	}
}
