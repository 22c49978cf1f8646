package cli

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/launch"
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

// The options of launch survive JSON, in which they reach its child processes.
func TestOptionsAreJSON(t *testing.T) {
	var want launch.Options
	verb := &cli.Command{Name: "launch", ArgsUsage: "[<peer> ...]", Flags: launchFlags(), Action: func(c *cli.Context) (err error) {
		want, err = readOptions(c, launch.Dirs{State: "/s", Run: "/r"})
		return err
	}}
	if err := runCommand(t, verb,
		"--name=8a:3e:3e:3e:3e:3e", "--nickname=host1", "--port=7000", "--password=a secret, and more", "--log-level=debug",
		"--no-restart", "--host=192.0.2.1", "--advertise-address=192.0.2.9", "--trusted-subnets=192.0.2.0/24", "--mtu=auto", "--ipalloc-range=10.2.0.0/16",
		"--ipalloc-init=seed=8a:3e:3e:3e:3e:3e", "--reclaim-after=1h", "--dns-domain=a.b", "--dns-upstream=192.0.2.53", "--runtime=docker", "--docker-api=unix:///d",
		"--hostname-match=^(x+)$", "--hostname-replacement=$1", "-H=tcp://127.0.0.1:1", "--rewrite-inspect",
		"peer1", "peer2:1",
	); err != nil {
		t.Fatal(err)
	}
	var got launch.Options
	if err := json.Unmarshal([]byte(packed(want)), &got); err != nil {
		t.Fatal(err)
	}
	if a, b := packed(got), packed(want); a != b || !strings.Contains(a, "a secret") || !strings.Contains(a, "^(x+)$") || !got.Node.Engines.Naming.Match.MatchString("xx") {
		t.Errorf("got  %s\nwant %s", a, b)
	}
}

// packed returns the options as the processes of a launch get them.
func packed(o launch.Options) string {
	text, _ := json.Marshal(o)
	return string(text)
}
