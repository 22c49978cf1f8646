package launch

import "testing"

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
