package cli

import (
	"os"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/launch"
)

// A launch warns of what a configuration file does not do as it seems to, and of nothing else.
func TestLaunchWarnings(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	for file, want := range map[string]string{
		"password = $SECRET":                            "line 1: weave replaces no variables, so the $ is part of the value of password.",
		`password = "${SECRET}"`:                        "replaces no variables",
		"password = $(cat SECRET)":                      "replaces no variables",
		"password = '$SECRET'":                          "",
		"password = pa$sword":                           "",
		"nickname = web-$HOSTNAME":                      "part of the value of nickname",
		"hostname-replacement = ${name}":                "",
		"resolv-conf = weave.conf":                      "relative path, so weave reads " + dir + "/weave.conf",
		"resolv-conf = " + dir + "/weave.conf":          "",
		"resolv-conf = " + dir + "/absent":              "names no servers until the file can be read",
		"no-fastdp\nesp-offload = off":                  "",
		"esp-offload\nno-esp-offload":                   "--esp-offload has no effect with --no-esp-offload",
		"fastdp-encryption = wireguard\nno-esp-offload": "--no-esp-offload has no effect with --fastdp-encryption=wireguard",
		"no-fastdp\nfastdp-encryption = ipsec":          "--fastdp-encryption has no effect with --no-fastdp",
		"ipv6 = off\nipalloc-range-v6 = fd00::/64":      "--ipalloc-range-v6 has no effect with --ipv6=false",
		"runtime = none\ndocker-api = unix:///d":        "--docker-api has no effect with --runtime=none",
		"runtime = docker\ndocker-api = unix:///d":      "",
		"docker-api = unix:///d":                        "",
	} {
		if err := os.WriteFile("weave.conf", []byte(file), 0o600); err != nil {
			t.Fatal(err)
		}
		var errs strings.Builder
		inv := testInvocation(nil, &errs)
		v := &cli.Command{Name: "launch", Flags: launchFlags(), Action: inv.prepareLaunch}
		if err := runCommand(t, v, "--foreground", "--config", "weave.conf"); err != nil {
			t.Fatal(err)
		}
		if got := errs.String(); !strings.Contains(got, want) || want == "" && got != "" || strings.Contains(got, "SECRET") {
			t.Errorf("%q: got %q, want %q", file, got, want)
		}
	}
}

// The daemon runs in another directory than the command that launches it.
func TestResolvConfIsAbsolute(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	err := runCommand(t, &cli.Command{Name: "launch", Flags: launchFlags(), Action: func(c *cli.Context) error {
		opts, err := readOptions(c, launch.Dirs{State: dir})
		if got := opts.Node.Names.ResolvConf; got != dir+"/servers" {
			t.Errorf("the daemon gets %q, want the file in %s", got, dir)
		}
		return err
	}}, "--port=7000", "--resolv-conf=servers")
	if err != nil {
		t.Fatal(err)
	}
}
