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
  systemd) [ -e "$ROOT/by-hand" -a -e "$ROOT/var/lib/weave/weave.boot" ] ;;
  *) echo weave "$@" >>"$ROOT/log" ;;
esac`,
	"systemctl": `case $* in *docker*) exit 1 ;; esac
case $1 in
  cat) echo "ExecStart=$ROOT/bin/weave launch --foreground" ;;
  is-active | is-enabled) [ -e "$ROOT/${1#is-}" ] ;;
  start | stop | restart | try-restart)
    echo "${VIA:-systemctl} $1" >>"$ROOT/log"
    case $1 in start) : >"$ROOT/active" ;; stop) rm -f "$ROOT/active" ;; esac ;;
esac`,
	"deb-systemd-invoke": `[ ! -e "$ROOT/forbidden" ] && [ "$1" != start -o -e "$ROOT/enabled" ] || exit 0
VIA=invoke systemctl "$@"`,
	"aa-enabled": `[ -e "$ROOT/apparmor-on" ]`,
	"apparmor_parser": `case $1 in
  --skip-kernel-load) [ -e "$ROOT/apparmor-4" ] ;;
  *) echo "apparmor_parser $1" >>"$ROOT/log" ;;
esac`,
}

// absolute matches the directories of the host in a script.
var absolute = regexp.MustCompile(`/(etc|run|usr/sbin|var)/`)

func TestMaintainerScripts(t *testing.T) {
	const aborted = "preremove remove, postinstall abort-remove"
	for _, c := range []struct{ name, state, steps, want string }{
		{"upgrade", "enabled active", "preremove upgrade, postinstall configure", "invoke try-restart"},
		{"upgrade after a launch", "by-hand var/lib/weave/weave.boot", "postinstall configure", "systemctl restart"},
		{"upgrade after a launch with --no-restart", "by-hand", "postinstall configure", "invoke try-restart"},
		{"aborted removal after a launch", "by-hand var/lib/weave/weave.boot", aborted, "invoke stop, weave stop, systemctl start"},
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
			root := fakeHost(t, c.state)
			if c.state == "hook" {
				write(t, root, "etc/containers/oci/hooks.d/weave.json", `"`+root+`/bin/weave" "--all"`)
			}
			if got := runScripts(t, root, c.steps); got != c.want {
				t.Errorf("calls: %q; want %q", got, c.want)
			}
		})
	}
}

// Weave Net's unit has the name of the package's, and may call a script that had the path of the package's program.
func TestMaintainerScriptsLeaveWeaveNet(t *testing.T) {
	const enabled = "etc/systemd/system/multi-user.target.wants/weave.service"
	for name, unit := range map[string]string{
		"manual":  "ExecStartPre=@ launch --no-restart $PEERS\nExecStart=/usr/bin/docker attach weave\nExecStop=@ stop\n",
		"oneshot": "Type=oneshot\nRemainAfterExit=yes\nExecStart=@ launch\nExecStop=@ stop\n",
	} {
		t.Run(name, func(t *testing.T) {
			root := fakeHost(t, "")
			unit = strings.ReplaceAll(unit, "@", root+"/bin/weave")
			write(t, root, "weave-net", unit)
			write(t, root, enabled, unit)
			write(t, root, "bin/systemctl", `#!/bin/sh
case $* in
  cat*) cat "$ROOT/weave-net" ;;
  is-*weave.service) ;;
  *weave.service) echo systemctl "$@" >>"$ROOT/log" ;;
esac`)
			const steps = "postinstall configure, postinstall 1, postinstall 2, preremove remove, postinstall abort-remove, " +
				"preremove 0, postremove 0, postremove purge"
			if got := runScripts(t, root, steps); got != "" {
				t.Errorf("calls: %q; want none", got)
			}
			if _, err := os.Stat(filepath.Join(root, enabled)); err != nil {
				t.Errorf("the unit is disabled: %v", err)
			}
		})
	}
}

// The profile is active only where AppArmor's parser accepts it, and only while weave is installed.
func TestAppArmorProfileIsActivated(t *testing.T) {
	const (
		active  = "etc/apparmor.d/weave"
		written = "# written by weave; removed with it\npackaged\n"
		loaded  = "apparmor_parser --replace, invoke try-restart"
	)
	for _, c := range []struct{ name, state, before, steps, calls, after string }{
		{"AppArmor 4", "apparmor-4 apparmor-on", "", "postinstall configure", loaded, written},
		{"switched off", "apparmor-4", "", "postinstall configure", "invoke try-restart", written},
		{"AppArmor 3", "apparmor-on", "", "postinstall configure", "invoke try-restart", ""},
		{"upgrade by dpkg", "apparmor-4 apparmor-on", written + "old", "postremove upgrade, postinstall configure", loaded, written},
		{"upgrade by rpm", "apparmor-4 apparmor-on", written + "old", "postinstall 2, postremove 1", loaded, written},
		{"removal by dpkg", "apparmor-4 apparmor-on", written, "postremove remove", "apparmor_parser --remove", ""},
		{"removal by rpm", "apparmor-4", written, "postremove 0", "", ""},
		{"administrator's", "apparmor-4 apparmor-on", "own", "postinstall configure, postremove remove", "invoke try-restart", "own"},
	} {
		t.Run(c.name, func(t *testing.T) {
			root := fakeHost(t, c.state+" etc/apparmor.d/other")
			write(t, root, "share/weave/apparmor-profile", "packaged\n")
			if c.before != "" {
				write(t, root, active, c.before)
			}
			if got := runScripts(t, root, c.steps); got != c.calls {
				t.Errorf("calls: %q; want %q", got, c.calls)
			}
			if got, err := os.ReadFile(filepath.Join(root, active)); string(got) != c.after || (err != nil) != (c.after == "") {
				t.Errorf("the active profile is %q, %v; want %q", got, err, c.after)
			}
		})
	}
}

// An installation creates weave.conf and never replaces it. Only a purge removes it.
func TestConfigurationIsCreated(t *testing.T) {
	const conf = "etc/weave/weave.conf"
	root := fakeHost(t, "")
	for _, c := range [][2]string{
		{"postinstall configure", "packaged\n"},
		{"postremove upgrade, postinstall configure, postremove remove", "edited\n"},
		{"postremove purge", ""},
	} {
		runScripts(t, root, c[0])
		if got, _ := os.ReadFile(filepath.Join(root, conf)); string(got) != c[1] {
			t.Errorf("after %s it is %q; want %q", c[0], got, c[1])
		}
		write(t, root, conf, "edited\n")
	}
}

func write(t *testing.T, root, name, text string) {
	t.Helper()
	path := filepath.Join(root, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o755)); err != nil {
		t.Fatal(err)
	}
}

// fakeHost returns the root of a host with the fakes, and with an empty file for each word of state.
func fakeHost(t *testing.T, state string) string {
	t.Helper()
	root := t.TempDir()
	write(t, root, "share/weave/weave.conf", "packaged\n")
	for name, text := range fakes {
		if name != "deb-systemd-invoke" || !strings.Contains(state, "not-debian") {
			write(t, root, "bin/"+name, "#!/bin/sh\n"+text+"\n")
		}
	}
	for _, name := range []string{"cat", "grep", "rm", "install"} { // the only real programs in PATH
		path, err := exec.LookPath(name)
		if err := errors.Join(err, os.Symlink(path, filepath.Join(root, "bin", name))); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range append(strings.Fields(state), "log", "run/systemd/system/unit") {
		write(t, root, name, "")
	}
	return root
}

// runScripts runs maintainer scripts on a fake host, and returns the calls that the fakes logged.
func runScripts(t *testing.T, root, steps string) string {
	t.Helper()
	for step := range strings.SplitSeq(steps, ", ") {
		name, arg, _ := strings.Cut(step, " ")
		text, err := os.ReadFile("scripts/" + name + ".sh")
		if err != nil {
			t.Fatal(err)
		}
		script := strings.ReplaceAll(absolute.ReplaceAllString(string(text), root+"$0"), "@bindir@", root+"/bin")
		run(t, []string{"ROOT=" + root, "PATH=" + root + "/bin"}, "sh", "-c", script, name, arg)
	}
	log, err := os.ReadFile(filepath.Join(root, "log"))
	if err != nil {
		t.Fatal(err)
	}
	return strings.ReplaceAll(strings.TrimSpace(string(log)), "\n", ", ")
}
